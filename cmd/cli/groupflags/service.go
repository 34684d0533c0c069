package groupflags

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/fsm"
)

// serviceFields are the flags of a group's service. The rest of a service,
// which few need, is set by a file.
func serviceFields(cmd *cobra.Command, f *spec.Fields) {
	cmd.Flags().Bool("no-service", false, "do not route traffic to the group")
	cmd.Flags().Bool("route", false, "route requests from the nodes' shared port to the group")
	f.Tie(cmd, "no-service", "service", func(c *cobra.Command) (any, error) { return nil, checkNoService(c) })
	// An empty list of listeners means the shared listener.
	f.Tie(cmd, "route", "service.listeners", func(c *cobra.Command) (any, error) {
		if c.Flags().Changed("listen") {
			return readListeners(c)
		}
		return []any{}, refuseFalse(c, "route")
	})
	cmd.Flags().StringArray("listen", nil, "dedicated port for the service on every node, as PORT, PORT/tcp or PORT:CONTAINER-PORT/tcp, or none (repeatable); "+
		"an update keeps the shared port unless --route=false is set")
	f.Tie(cmd, "listen", "service.listeners", func(c *cobra.Command) (any, error) { return readListeners(c) })
	f.List(cmd, "host", "service.hosts", "host name to match, or a wildcard such as *.example.org (repeatable; default: any host)")
	f.Text(cmd, "path-prefix", "service.pathPrefix", "path prefix to match")
	internalField(cmd, f)
	f.Text(cmd, "balancer", "service.balancer.policy", "load balancing policy: "+strings.Join(fsm.BalancerPolicies(), ", "))
	f.Text(cmd, "hash-on", "service.balancer.hashOn", "key for the hash balancer: header:NAME, cookie:NAME or query:NAME")
	f.Text(cmd, "sessions", "service.stickiness.strategy", "session affinity strategy: "+strings.Join(fsm.StickyStrategies(), ", "))
	f.Duration(cmd, "session-ttl", "service.stickiness.ttl", "maximum idle time of a session; it may expire as early as half this time")
	f.Text(cmd, "session-cookie", "service.stickiness.cookieName", "name of the session cookie, such as shop_session; a sticky session adds .sticky to it (default: paceline, or paceline_GROUP if another group on the host uses that)")
	f.Text(cmd, "session-same-site", "service.stickiness.sameSite", "SameSite attribute of the session cookie: lax (the default), strict, or none for a site that others embed")
	errorPageField(cmd, f)
	shardRouteFields(cmd, f)
	siteFields(cmd, f)
	f.Bool(cmd, "buffer-requests", "service.bufferRequests", "receive each request body in full before contacting an instance, for servers such as gunicorn")
	f.Text(cmd, "instance-protocol", "service.instanceProtocol", "protocol to the instances: http1 (the default), or h2c for gRPC servers")
	command.CompleteWords(cmd, "balancer", fsm.BalancerPolicies()...)
	command.CompleteWords(cmd, "sessions", fsm.StickyStrategies()...)
	command.CompleteWords(cmd, "instance-protocol", fsm.InstanceHTTP1, fsm.InstanceH2C)
	command.CompleteWords(cmd, "session-same-site", "lax", "strict", "none")
	command.CompleteNothing(cmd, "listen", "host", "path-prefix", "hash-on", "session-ttl", "session-cookie")
}

// checkNoService refuses --no-service together with any flag that configures a service.
func checkNoService(c *cobra.Command) error {
	for _, flag := range slices.Concat([]string{"route", "internal", "listen", "host", "path-prefix", "balancer", "hash-on", "route-by-shard", "shard-key", "shard-wait", "durable", "sessions", "session-ttl", "session-cookie", "session-same-site", "error-page", "buffer-requests", "instance-protocol"}, spec.SiteFlags, spec.DurableKeyFlags) {
		if c.Flags().Changed(flag) {
			return fmt.Errorf("--no-service cannot be used with --%s", flag)
		}
	}
	return refuseFalse(c, "no-service")
}

// refuseFalse refuses --flag=false for a flag that has no opposite.
func refuseFalse(c *cobra.Command, flag string) error {
	if on, err := c.Flags().GetBool(flag); err != nil || !on {
		return errors.Join(err, fmt.Errorf("--%s cannot be set to false", flag))
	}
	return nil
}

// readListeners reads --listen, and adds the shared listener when --route is given
// as well.
func readListeners(c *cobra.Command) ([]fsm.Listener, error) {
	texts, err := c.Flags().GetStringArray("listen")
	if err != nil {
		return nil, err
	}
	listeners := []fsm.Listener{}
	if shared, _ := c.Flags().GetBool("route"); shared {
		listeners = append(listeners, fsm.Listener{})
	}
	for _, text := range texts {
		if text == "none" {
			continue
		}
		port, protocol, hasProtocol := strings.Cut(text, "/")
		port, target, hasTarget := strings.Cut(port, ":")
		n, err := strconv.Atoi(port)
		targetPort, _ := strconv.Atoi(target)
		if err != nil || (hasProtocol && protocol == "") || (hasTarget && targetPort == 0) {
			return nil, fmt.Errorf("--listen must be PORT, PORT/tcp or PORT:CONTAINER-PORT/tcp, not %q", text)
		}
		listeners = append(listeners, fsm.Listener{Port: n, Protocol: protocol, TargetPort: targetPort})
	}
	return listeners, nil
}

// keepListeners adds to a patch the stored listeners that the flags do not replace, because a patch replaces the whole list. With
// only --listen, the service keeps its shared listener. With only --route, it keeps its dedicated ports.
func keepListeners(ctx context.Context, c *client.Client, cmd *cobra.Command, name string, patch spec.Document) error {
	setsOwnPorts := cmd.Flags().Changed("listen")
	if setsOwnPorts == cmd.Flags().Changed("route") { // both flags give the whole list, and neither leaves it alone
		return nil
	}
	g, err := c.GetGroup(ctx, name, command.Strong)
	if err != nil || g.Service == nil {
		return err
	}
	listeners, err := readListeners(cmd)
	if err != nil {
		return err
	}
	stored := g.Service.Listeners
	if len(stored) == 0 {
		stored = []fsm.Listener{{}} // an empty list means the shared listener
	}
	for _, l := range stored {
		isShared := l.Port == 0
		if isShared == setsOwnPorts { // the flags do not replace this kind of listener
			listeners = append(listeners, l)
		}
	}
	if len(listeners) == 0 {
		return exit.Usagef("--listen none would leave group %s without a port; add --route to use the shared port, or use --no-service", name)
	}
	if len(listeners) == 1 && listeners[0].Port == 0 { // only the shared listener is left, which is stored as an empty list
		listeners = listeners[:0]
	}
	patch.Set("service.listeners", listeners)
	return nil
}

// shardRouteFields are the flags that route a group's requests by shard.
func shardRouteFields(cmd *cobra.Command, f *spec.Fields) {
	f.Text(cmd, "route-by-shard", "service.routeByShard.keyspace",
		"send each request to the owner of its key's shard in this keyspace; an empty name returns to load balancing")
	f.Text(cmd, "shard-key", "service.routeByShard.key",
		"where a request has its shard key: path:N, header:NAME, query:NAME or cookie:NAME; a keyspace of one shard needs none")
	f.Duration(cmd, "shard-wait", "service.routeByShard.wait",
		"how long a request waits for its shard's owner (default: the keyspace's release timeout plus the queue timeout, 40s)")
	durableField(cmd, f)
	durableKeyFields(cmd, f)
	f.AlsoSet("route-by-shard", "service.routeByShard", readShardRoute)
	_ = cmd.Flags().SetAnnotation("route-by-shard", exit.FieldsAnnotation, []string{"service.routeByShard.keyspace", "service.routeByShard"})

	command.CompleteNothing(cmd, "route-by-shard", "shard-key", "shard-wait")
}

// readShardRoute returns null for an empty --route-by-shard, which removes the route with its key. Any other value
// keeps the fields that the flags have set.
func readShardRoute(cmd *cobra.Command) (any, error) {
	if cmd.Flag("route-by-shard").Value.String() != "" {
		return spec.AnyObject{}, nil
	}
	if cmd.Flags().Changed("shard-key") || cmd.Flags().Changed("shard-wait") {
		return nil, errors.New("--shard-key and --shard-wait cannot be used with an empty --route-by-shard")
	}
	if flag := command.FirstGiven(cmd, spec.DurableKeyFlags...); flag != "" {
		return nil, fmt.Errorf("--%s cannot be used with an empty --route-by-shard", flag)
	}
	if isDurable, _ := cmd.Flags().GetBool("durable"); isDurable {
		return nil, errors.New("--durable cannot be used with an empty --route-by-shard")
	}
	return (*fsm.ShardRoute)(nil), nil
}
