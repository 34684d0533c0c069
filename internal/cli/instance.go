package cli

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

func instanceView(a *app) view[fsm.Instance] {
	return view[fsm.Instance]{
		name: func(i *fsm.Instance) string { return i.ID },
		columns: []column[fsm.Instance]{
			{title: "INSTANCE", cell: func(i *fsm.Instance) string { return i.ID }},
			{title: "GROUP", cell: func(i *fsm.Instance) string { return i.Group }},
			{title: "NODE", cell: func(i *fsm.Instance) string { return i.Node }},
			{title: "ZONE", wide: true, cell: func(i *fsm.Instance) string { return dash(i.Zone) }},
			{title: "STATE", cell: func(i *fsm.Instance) string {
				return string(i.State) + protectionNote(i.Protection, a.Now()) + variablesNote(i)
			}},
			{title: "HEALTH", cell: healthCell},
			{title: "TEMPLATE", wide: true, cell: func(i *fsm.Instance) string { return fmt.Sprintf("%s v%d", i.Template, i.Version) }},
			{title: "ADDRESS", cell: func(i *fsm.Instance) string {
				if i.PublicAddress != "" {
					return i.Address + " (public " + i.PublicAddress + ")"
				}
				return dash(i.Address)
			}},
			{title: "PID", wide: true, cell: func(i *fsm.Instance) string { return strconv.Itoa(i.PID) }},
			{title: "SINCE", cell: func(i *fsm.Instance) string { return a.age(i.Since) }},
			{title: "REASON", cell: func(i *fsm.Instance) string { return i.Reason }},
		},
	}
}

// protectionNote is what follows the state of a protected instance.
func protectionNote(p *fsm.Protection, now time.Time) string {
	switch {
	case !p.InForce(now):
		return ""
	case p.Until.IsZero():
		return " (protected)"
	}
	return fmt.Sprintf(" (protected for %s)", p.Until.Sub(now).Round(time.Second))
}

func instanceCommand(a *app) *cobra.Command {
	return noun("instance", "Manage the running instances of groups", a.live(instanceList(a), groupNames), instanceGet(a), instanceLaunch(a), instanceStop(a), instanceLogs(a), instanceHeartbeat(a),
		instanceProtect(a), instanceUnprotect(a))
}

func instanceList(a *app) *cobra.Command {
	filters := map[string]*string{}
	usage := usageCells{}
	cmd := listVerb(a, "list [GROUP]", "List instances", "paceline instance list\npaceline instance list web --state running -o wide   # with reserved and used CPU and memory",
		checked(cobra.MaximumNArgs(1)), withUsage(instanceView(a), usage),
		func(ctx context.Context, c *client.Client, args []string, opts ...client.Option) (*client.List[fsm.Instance], error) {
			opts = append(opts, groupFilter(args))
			for name, v := range filters {
				opts = append(opts, client.WithFilter(name, *v))
			}
			page, err := c.ListInstances(ctx, opts...)
			if err == nil && a.output == "wide" {
				usage.readInstances(ctx, c, opts...)
			}
			return page, err
		})
	for _, name := range []string{"node", "zone", "template", "state", "health"} {
		filters[name] = cmd.Flags().String(name, "", "filter by "+name)
	}
	return watchable(cmd)
}

func instanceGet(a *app) *cobra.Command {
	return a.instanceVerb("get ID", "Show an instance, and its last output if it has failed", "paceline instance get 7QK3ZN -o yaml   # a unique prefix or suffix of the ID is enough",
		func(ctx context.Context, c *client.Client, args []string) error {
			i, err := c.GetInstance(ctx, args[0])
			if err != nil {
				return err
			}

			usage := usageCells{}
			if a.human() {
				usage.readInstances(ctx, c, client.WithFilter("id", i.ID))
			}

			err = showOne(a, a.Out, withUsage(instanceView(a), usage), i)
			a.readFailedOutput(ctx, c, i).section(a.Out)
			return err
		})
}

func instanceStop(a *app) *cobra.Command {
	var reason string
	var wait *time.Duration
	cmd := a.instanceVerb("stop ID", "Drain and stop an instance; its group launches a replacement",
		"paceline instance stop 7QK3ZN --reason 'leaks memory' --wait",
		func(ctx context.Context, c *client.Client, args []string) error {
			var meta client.Meta
			i, err := c.StopInstance(ctx, args[0], client.WithReason(reason), client.Capture(&meta))
			if err != nil {
				return err
			}
			if *wait > 0 {
				err := await(ctx, a, *wait, meta.Index, readerOf(c.GetInstance, args[0]), func(now *fsm.Instance) bool { i = now; return now.State.Terminal() },
					func(i *fsm.Instance) string { return fmt.Sprintf("instance %s is %s", i.ID, i.State) })
				if err != nil && client.CodeOf(err) != fsm.NotFound { // it may be forgotten already
					return err
				}
			}
			return showOne(a, a.Out, instanceView(a), i)
		})
	cmd.Flags().StringVar(&reason, "reason", "", "reason to record in the group's activities")
	wait = waitFlag(cmd, "the instance has stopped")
	return cmd
}

func instanceProtect(a *app) *cobra.Command {
	var length time.Duration
	cmd := a.instanceVerb("protect ID", "Protect an instance from scale-in and rollouts",
		"paceline instance protect 7QK3ZN\npaceline instance protect $PACELINE_INSTANCE --for 30m --endpoint $PACELINE_API",
		showing(a, instanceView(a), func(ctx context.Context, c *client.Client, args []string) (*fsm.Instance, error) {
			return c.ProtectInstance(ctx, args[0], client.ProtectRequest{For: fsm.Duration(length)})
		}))
	cmd.Flags().DurationVar(&length, "for", 0, "how long to protect the instance (default: until unprotected)")
	return cmd
}

func instanceUnprotect(a *app) *cobra.Command {
	return a.instanceVerb("unprotect ID", "Remove an instance's protection from scale-in and rollouts", "paceline instance unprotect 7QK3ZN",
		showing(a, instanceView(a), func(ctx context.Context, c *client.Client, args []string) (*fsm.Instance, error) {
			return c.UnprotectInstance(ctx, args[0])
		}))
}

func instanceHeartbeat(a *app) *cobra.Command {
	var failure string
	cmd := a.instanceVerb("heartbeat ID", "Send a heartbeat for an instance with a ttl health check",
		"paceline instance heartbeat $PACELINE_INSTANCE --endpoint $PACELINE_API\n"+
			"paceline instance heartbeat 7QK3ZN --fail 'the queue is stuck'",
		func(ctx context.Context, c *client.Client, args []string) error {
			beat := client.Heartbeat{Status: client.HeartbeatPass}
			if failure != "" {
				beat = client.Heartbeat{Status: client.HeartbeatFail, Output: failure}
			}
			taken, err := c.SendHeartbeat(ctx, args[0], beat)
			if err != nil {
				return err
			}
			return a.said("instance %s: heartbeat accepted; the next one is due within %s", args[0], taken.TTL)
		})
	cmd.Flags().StringVar(&failure, "fail", "", "report the instance as unhealthy, with this reason")
	return cmd
}

func instanceLogs(a *app) *cobra.Command {
	var o client.LogOptions
	cmd := a.instanceVerb("logs ID", "Show an instance's logs", "paceline instance logs 7QK3ZN --tail 20\npaceline instance logs 7QK3ZN -f",
		func(ctx context.Context, c *client.Client, args []string) error {
			return a.instanceLog(ctx, c, args[0], o)
		})
	a.logFlags(cmd, &o)
	return cmd
}

// healthCell shows the reason for a health where that says more than the health itself.
func healthCell(i *fsm.Instance) string {
	if i.HealthReason == fsm.HealthTimeout {
		return string(i.Health)
	}
	return cmp.Or(i.HealthReason, string(i.Health))
}
