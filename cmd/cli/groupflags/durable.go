package groupflags

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/fsm"
)

// durableOff is the value of --durable=false in a document. Its type distinguishes it from a file's false.
type durableOff bool

func durableField(cmd *cobra.Command, f *spec.Fields) {
	isOn := cmd.Flags().Bool("durable", false,
		"give each key of --shard-key an owner, storage and an alarm; --durable=false returns to load balancing, and keeps the data")
	f.Tie(cmd, "durable", "service.routeByShard.durable", func(*cobra.Command) (any, error) {
		if *isOn {
			return true, nil
		}
		return durableOff(false), nil
	})
}

// ImplyDurable sets --durable in a deploy that has --turns, unless the user has set it or removes the service.
func ImplyDurable(cmd *cobra.Command) error {
	hasTurns, _ := cmd.Flags().GetBool("turns")
	if !hasTurns || command.FirstGiven(cmd, "durable", "no-service") != "" {
		return nil
	}
	return cmd.Flags().Set("durable", "true")
}

func durableKeyFields(cmd *cobra.Command, f *spec.Fields) {
	const alarms = "service.routeByShard.alarms"
	f.Duration(cmd, "alarm-timeout", alarms+".timeout", "how long the handling of an alarm or a message may take before it is delivered again (default: the request timeout, 30s)")
	f.Integer(cmd, "alarm-concurrency", alarms+".concurrency",
		"how many alarms and messages each instance gets at a time; keep it below the number of its workers, which also serve clients, calls and health checks (default 4)")
	f.Integer(cmd, "task-concurrency", "service.routeByShard.taskConcurrency",
		"with --handles tasks, how many tasks each instance gets at a time; each takes one of its workers (default 2)")
	f.Text(cmd, "alarm-path", alarms+".path", "without --turns, the path to which alarms are posted (default /)")
	f.Text(cmd, "alarm-grpc-method", alarms+".grpcMethod", "without --turns, deliver alarms as calls of this gRPC method, such as shop.Cart/Alarm, with an empty message")
	f.Duration(cmd, "idempotency-ttl", "service.routeByShard.idempotencyTTL",
		"with --turns, for how long a repeated Idempotency-Key gets the first response, outages excluded (default: 10m, and up to a day more while the store has capacity)")
	cmd.Flags().StringArray("senders", nil, "another group that may send messages or questions to these keys (repeatable; replaces the current list), or none; the version needs --handles groups or --handles questions")
	f.Tie(cmd, "senders", "service.routeByShard.senders", func(c *cobra.Command) (any, error) { return spec.ListOrNull(c, "senders", "none") })
	cmd.Flags().StringArray("origins", nil, "with --handles listeners, another origin whose pages may listen, such as https://app.example.com (repeatable; replaces the current list), * or none")
	f.Tie(cmd, "origins", "service.routeByShard.origins", func(c *cobra.Command) (any, error) { return spec.ListOrNull(c, "origins", "none") })
	cmd.Flags().StringArray("identity-cookies", nil,
		"with --turns, a cookie that identifies a client, such as its session's; a repeat with an Idempotency-Key may differ in the others (repeatable; replaces the current list), or none (default: all cookies)")
	f.Tie(cmd, "identity-cookies", "service.routeByShard.identityCookies", func(c *cobra.Command) (any, error) { return spec.ListOrNull(c, "identity-cookies", "none") })
	command.CompleteNothing(cmd, spec.DurableKeyFlags...)
}

// resolveDurablePatch completes a patch that turns durable keys on or off. Their shard map begins and ends with them, so the
// route cannot keep its keyspace.
func resolveDurablePatch(ctx context.Context, out *output.Printer, c *client.Client, cmd *cobra.Command, name string, patch spec.Document) error {
	isOn, _ := cmd.Flags().GetBool("durable")
	isOff := !isOn && cmd.Flags().Changed("durable")
	namesKeyspace := cmd.Flags().Changed("route-by-shard")
	removesRoute := cmd.Flags().Changed("no-service") || (namesKeyspace && cmd.Flag("route-by-shard").Value.String() == "")

	if isOn && !namesKeyspace {
		patch.Set("service.routeByShard.keyspace", name)
	}
	if !isOff && !removesRoute {
		return nil
	}

	g, err := c.GetGroup(ctx, name, command.Strong)
	if err != nil {
		return err
	}
	if !g.Service.IsDurable() {
		dropDurableOff(patch)
		return nil
	}

	if isOff && !namesKeyspace {
		if flag := command.FirstGiven(cmd, append([]string{"shard-key", "shard-wait"}, spec.DurableKeyFlags...)...); flag != "" {
			return exit.Usagef("--%s cannot be used with --durable=false, which removes the shard map of group %s", flag, name).
				WithHint("omit --" + flag + ", or name another keyspace with --route-by-shard")
		}
		patch.Set("service.routeByShard", nil)
	}
	out.Notef("note: the durable keys of group %s are kept, and their alarms and messages wait; to delete them: paceline keyspace delete %s", name, fsm.DurableDataName(name))
	return nil
}

// dropDurableOff undoes the effect of --durable=false on a group without durable keys, so that the flag alone creates neither
// a route nor a service.
func dropDurableOff(d spec.Document) {
	service := spec.ObjectAt(d, "service")
	route := spec.ObjectAt(service, "routeByShard")
	if _, isFromFlag := route["durable"].(durableOff); !isFromFlag {
		return
	}

	delete(route, "durable")
	if len(route) == 0 {
		delete(service, "routeByShard")
	}
	if len(service) == 0 {
		delete(d, "service")
	}
}
