package cli

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/fsm"
)

// shardRouteFields are the flags that route a group's requests by shard.
func shardRouteFields(cmd *cobra.Command, f *fields) {
	f.text(cmd, "route-by-shard", "service.routeByShard.keyspace",
		"send each request to the owner of its key's shard in this keyspace; an empty name returns to load balancing")
	f.text(cmd, "shard-key", "service.routeByShard.key",
		"where a request has its shard key: path:N, header:NAME, query:NAME or cookie:NAME; a keyspace of one shard needs none")
	f.span(cmd, "shard-wait", "service.routeByShard.wait",
		"how long a request waits for its shard's owner (default: the keyspace's release timeout plus the queue timeout, 40s)")
	*f = append(*f, field{"route-by-shard", "service.routeByShard", readShardRoute})
	_ = cmd.Flags().SetAnnotation("route-by-shard", pathOfFlag, []string{"service.routeByShard.keyspace", "service.routeByShard"})

	for _, flag := range []string{"route-by-shard", "shard-key", "shard-wait"} {
		_ = cmd.RegisterFlagCompletionFunc(flag, cobra.NoFileCompletions)
	}
}

// readShardRoute returns null for an empty --route-by-shard, which removes the route with its key. Any other value
// keeps the fields that the flags have set.
func readShardRoute(cmd *cobra.Command) (any, error) {
	if cmd.Flag("route-by-shard").Value.String() != "" {
		return anyObject{}, nil
	}
	if cmd.Flags().Changed("shard-key") || cmd.Flags().Changed("shard-wait") {
		return nil, errors.New("--shard-key and --shard-wait cannot be used with an empty --route-by-shard")
	}
	return (*fsm.ShardRoute)(nil), nil
}

// shardRouteSummary describes a route in a few words.
func shardRouteSummary(r *fsm.ShardRoute) string {
	if r.Key == "" {
		return "by shard of " + r.Keyspace
	}
	return "by shard of " + r.Keyspace + " on " + r.Key
}
