package groupcmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/await"
	"github.com/pacelinehq/paceline/cmd/cli/clustercmd"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/logs"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/cmd/cli/templateflags"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

func instanceView(out *output.Printer) output.View[fsm.Instance] {
	return output.NewView([]output.Column[fsm.Instance]{
		{Title: "INSTANCE", Cell: func(i *fsm.Instance) string { return i.ID }},
		{Title: "GROUP", Cell: func(i *fsm.Instance) string { return i.Group }},
		{Title: "NODE", Cell: func(i *fsm.Instance) string { return i.Node }},
		{Title: "ZONE", Wide: true, Cell: func(i *fsm.Instance) string { return output.Dash(i.Zone) }},
		{Title: "STATE", Cell: func(i *fsm.Instance) string {
			return string(i.State) + protectionNote(i.Protection, out.Now()) + avoidanceNote(i, out.Now()) + variablesNote(i)
		}},
		{Title: "HEALTH", Cell: healthCell},
		{Title: "TRAFFIC", IsOptional: true, Cell: func(i *fsm.Instance) string { return string(i.Traffic) }},
		{Title: "CATCH-UP", IsOptional: true, Cell: func(i *fsm.Instance) string { return string(i.CatchUp) }},
		{Title: "TEMPLATE", Wide: true, Cell: func(i *fsm.Instance) string { return fmt.Sprintf("%s v%d", i.Template, i.Version) }},
		{Title: "ADDRESS", Cell: func(i *fsm.Instance) string {
			if i.PublicAddress != "" {
				return i.Address + " (public " + i.PublicAddress + ")"
			}
			return output.Dash(i.Address)
		}},
		{Title: "PID", Wide: true, Cell: func(i *fsm.Instance) string { return strconv.Itoa(i.PID) }},
		{Title: "SINCE", Cell: func(i *fsm.Instance) string { return out.Age(i.Since) }},
		{Title: "REASON", Cell: func(i *fsm.Instance) string { return i.Reason }},
	})
}

// listeningCell returns the ports on which a container listens, and why they may be incomplete; "" if none are recorded.
func listeningCell(i *fsm.Instance) string {
	var parts []string
	for _, port := range i.ListeningPorts() {
		parts = append(parts, strconv.Itoa(port))
	}
	if i.Listening != nil && i.Listening.Problem != "" {
		parts = append(parts, "("+i.Listening.Problem+")")
	}
	return strings.Join(parts, " ")
}

// protectionNote returns the suffix for the STATE cell of a protected instance; "" for other instances.
func protectionNote(p *fsm.Protection, now time.Time) string {
	switch {
	case !p.InForce(now):
		return ""
	case p.Until.IsZero():
		return " (protected)"
	}
	return fmt.Sprintf(" (protected for %s)", p.Until.Sub(now).Round(time.Second))
}

// avoidanceNote returns the suffix for the STATE cell of an instance that is avoided because it is slow; "" for other instances.
func avoidanceNote(i *fsm.Instance, now time.Time) string {
	if !i.IsAvoided(now) {
		return ""
	}
	return fmt.Sprintf(" (slow, avoided for %s)", i.AvoidedUntil.Sub(now).Round(time.Second))
}

// InstanceCommand makes `paceline instance`.
func InstanceCommand(env *command.Env) *cobra.Command {
	return command.Noun("instance", "Manage the running instances of groups", env.Complete(instanceList(env), command.GroupNames), instanceGet(env), instanceLaunch(env), instanceStop(env), instanceLogs(env), instanceHeartbeat(env),
		instanceProtect(env), instanceUnprotect(env))
}

func instanceList(env *command.Env) *cobra.Command {
	filters := map[string]*string{}
	usage := clustercmd.UsageCells{}
	cmd := command.ListVerb(env, "list [GROUP]", "List instances", "paceline instance list\npaceline instance list web --state running -o wide   # with reserved and used CPU and memory",
		command.Args(cobra.MaximumNArgs(1)), clustercmd.WithUsage(instanceView(env.Out), usage),
		func(ctx context.Context, c *client.Client, args []string, opts ...client.Option) (*client.List[fsm.Instance], error) {
			opts = append(opts, command.GroupFilter(args))
			for name, v := range filters {
				opts = append(opts, client.WithFilter(name, *v))
			}
			page, err := c.ListInstances(ctx, opts...)
			if err == nil && env.Out.Format == "wide" {
				usage.ReadInstances(ctx, c, opts...)
			}
			return page, err
		})
	for _, name := range []string{"node", "zone", "template", "state", "health"} {
		filters[name] = cmd.Flags().String(name, "", "filter by "+name)
	}
	return command.WithWatch(cmd)
}

func instanceGet(env *command.Env) *cobra.Command {
	return instanceVerb(env, "get ID", "Show an instance, and its last output if it has failed", "paceline instance get 7QK3ZN -o yaml   # a unique prefix or suffix of the ID is enough",
		func(ctx context.Context, c *client.Client, args []string) error {
			i, err := c.GetInstance(ctx, args[0])
			if err != nil {
				return err
			}

			usage := clustercmd.UsageCells{}
			if env.Out.ForPeople() {
				usage.ReadInstances(ctx, c, client.WithFilter("id", i.ID))
			}

			view := instanceView(env.Out)
			listening := output.Column[fsm.Instance]{Title: "LISTENS ON", IsOptional: true, Cell: listeningCell}
			view.Columns = slices.Insert(view.Columns, len(view.Columns)-1, listening) // the reason stays last

			err = output.Show(env.Out, clustercmd.WithUsage(view, usage), i)
			logs.ReadFailedOutput(ctx, env.Out, c, i).PrintSection(env.Out.Stdout)
			return err
		})
}

func instanceStop(env *command.Env) *cobra.Command {
	var reason string
	var wait *time.Duration
	cmd := instanceVerb(env, "stop ID", "Drain and stop an instance; its group launches a replacement, unless it was launched with --template",
		"paceline instance stop 7QK3ZN --reason 'leaks memory' --wait",
		func(ctx context.Context, c *client.Client, args []string) error {
			var meta client.Meta
			i, err := c.StopInstance(ctx, args[0], client.WithReason(reason), client.Capture(&meta))
			if err != nil {
				return err
			}
			if *wait > 0 {
				err := await.Until(ctx, env.Out, *wait, meta.Index, command.ReaderOf(c.GetInstance, args[0]), func(now *fsm.Instance) bool { i = now; return now.State.Terminal() },
					func(i *fsm.Instance) string { return fmt.Sprintf("instance %s is %s", i.ID, i.State) })
				if command.IgnoreNotFound(err) != nil { // the cluster may have removed the stopped instance already
					return err
				}
			}
			return output.Show(env.Out, instanceView(env.Out), i)
		})
	cmd.Flags().StringVar(&reason, "reason", "", "reason to record in the group's activities")
	wait = await.Flag(cmd, "the instance has stopped")
	return cmd
}

func instanceProtect(env *command.Env) *cobra.Command {
	var length time.Duration
	cmd := instanceVerb(env, "protect ID", "Protect an instance from scale-in and rollouts",
		"paceline instance protect 7QK3ZN\npaceline instance protect $PACELINE_INSTANCE --for 30m --endpoint $PACELINE_API",
		func(ctx context.Context, c *client.Client, args []string) error {
			p, err := c.RenewProtection(ctx, args[0], client.ProtectRequest{For: fsm.Duration(length)})
			if err != nil {
				return err
			}

			if p.AwaitedBy != "" {
				env.Out.Notef("note: a %s of group %s waits for this instance; when its task is done: paceline instance unprotect %s",
					strings.ReplaceAll(p.AwaitedBy, "_", "-"), p.Group, p.ID)
			}

			view := instanceView(env.Out)
			view.Document = func(*fsm.Instance) any { return p }
			return output.Show(env.Out, view, &p.Instance)
		})
	cmd.Flags().DurationVar(&length, "for", 0, "how long to protect the instance (default: until unprotected)")
	return cmd
}

func instanceUnprotect(env *command.Env) *cobra.Command {
	return instanceVerb(env, "unprotect ID", "Remove an instance's protection from scale-in and rollouts", "paceline instance unprotect 7QK3ZN",
		command.Showing(env.Out, instanceView(env.Out), func(ctx context.Context, c *client.Client, args []string) (*fsm.Instance, error) {
			return c.UnprotectInstance(ctx, args[0])
		}))
}

func instanceHeartbeat(env *command.Env) *cobra.Command {
	var failure string
	cmd := instanceVerb(env, "heartbeat ID", "Send a heartbeat for an instance with a ttl health check",
		"paceline instance heartbeat $PACELINE_INSTANCE --endpoint $PACELINE_API\n"+
			"paceline instance heartbeat 7QK3ZN --fail 'the queue is stuck'",
		func(ctx context.Context, c *client.Client, args []string) error {
			beat := client.Heartbeat{Status: client.HeartbeatPass}
			if failure != "" {
				beat = client.Heartbeat{Status: client.HeartbeatFail, Output: failure}
			}
			accepted, err := c.SendHeartbeat(ctx, args[0], beat)
			if err != nil {
				return err
			}
			return env.Out.Say("instance %s: heartbeat accepted; the next one is due within %s", args[0], accepted.TTL)
		})
	cmd.Flags().StringVar(&failure, "fail", "", "report the instance as unhealthy, with this reason")
	return cmd
}

func instanceLogs(env *command.Env) *cobra.Command {
	var o client.LogOptions
	cmd := instanceVerb(env, "logs ID", "Show an instance's logs", "paceline instance logs 7QK3ZN --tail 20\npaceline instance logs 7QK3ZN -f",
		func(ctx context.Context, c *client.Client, args []string) error {
			return logs.PrintInstance(ctx, env.Out, c, args[0], o)
		})
	logs.Flags(env.Out, cmd, &o)
	return cmd
}

// healthCell returns the reason for an instance's health if there is one other than a timeout, and otherwise the health itself.
func healthCell(i *fsm.Instance) string {
	if i.HealthReason == fsm.HealthTimeout {
		return string(i.Health)
	}
	return cmp.Or(i.HealthReason, string(i.Health))
}

func instanceLaunch(env *command.Env) *cobra.Command {
	var cmd *cobra.Command
	var wait *time.Duration
	var f spec.Fields
	var template string
	groupOrTemplate := func(cmd *cobra.Command, args []string) error {
		switch {
		case template == "":
			return command.Exactly(1)(cmd, args)
		case len(args) > 0:
			return exit.Usagef("name either a group or --template, not both")
		}
		return nil
	}

	cmd = env.Verb("launch [GROUP]", "Launch one more instance of a group, or a single instance of a template",
		"paceline instance launch web --zone b --wait\npaceline instance launch web --node n2 --env LOG_LEVEL=debug\npaceline instance launch --template worker", groupOrTemplate,
		func(ctx context.Context, c *client.Client, args []string) error {
			var req client.LaunchRequest
			d := spec.Document{}
			if err := cmp.Or(f.Fill(cmd, d), spec.DecodeInto(&req, d, "the flags")); err != nil {
				return err
			}

			var meta client.Meta
			launch, name := c.LaunchStandaloneInstance, template
			if template == "" {
				launch, name = c.LaunchInstance, args[0]
			}
			i, err := launch(ctx, name, req, client.Capture(&meta))
			if err == nil && *wait > 0 {
				i, err = awaitLaunch(ctx, env.Out, c, i, *wait, meta.Index)
			}
			if err != nil {
				return err
			}
			return output.Show(env.Out, instanceView(env.Out), i)
		})

	cmd.Long = `Launch one more instance of a group. The group's desired size rises by one.

With --template, Paceline creates a group of one for the instance, and replaces the instance if it fails.
paceline instance stop deletes that group, unless you have updated it, or it has a policy, a cron, a running
command, volumes or a keyspace.`

	cmd.Flags().StringVar(&template, "template", "", "template to launch in a new group of one; requires role deployer")
	f.Text(cmd, "zone", "zone", "zone to launch in (default: the one that spreads the group best)")
	f.Text(cmd, "node", "node", "node to launch on")
	f.Pairs(cmd, "env", "environment", "environment variable for this instance, but not its replacement; requires role deployer")
	templateflags.EnvFileField(cmd, &f)
	wait = await.Flag(cmd, "the instance is healthy")
	return env.Complete(cmd, command.GroupNames)
}

// awaitLaunch waits until a launched instance serves, and fails if it ends first. It does not watch the group, which would also
// become healthy with a replacement.
func awaitLaunch(ctx context.Context, out *output.Printer, c *client.Client, i *fsm.Instance, span time.Duration, index uint64) (*fsm.Instance, error) {
	isSettled := func(now *fsm.Instance) bool {
		i = now
		return i.Serves() || !i.State.Active()
	}
	describe := func(i *fsm.Instance) string {
		if i.Reason == "" {
			return fmt.Sprintf("instance %s is %s", i.ID, i.State)
		}
		return fmt.Sprintf("instance %s is %s: %s", i.ID, i.State, output.EscapeField(i.Reason))
	}

	err := await.Until(ctx, out, span, index, command.ReaderOf(c.GetInstance, i.ID), isSettled, describe)
	if err != nil || i.Serves() {
		return i, err
	}

	logs.ReadFailedOutput(ctx, out, c, i).PrintSection(out.Stderr)
	return nil, fmt.Errorf("%s; the desired size was not lowered again, see: paceline group status %s", describe(i), i.Group)
}

// variablesNote returns the suffix for the STATE cell of an instance with extra variables; "" for other instances.
func variablesNote(i *fsm.Instance) string {
	if i.ExtraVariables == 0 {
		return ""
	}
	return " (" + format.Count(i.ExtraVariables, "extra variable") + ")"
}

// instanceVerb is [command.Env.Verb] for one instance, whose id may be shortened.
func instanceVerb(env *command.Env, use, short, example string, run func(ctx context.Context, c *client.Client, args []string) error) *cobra.Command {
	cmd := env.Verb(use, short, example, command.Exactly(1), func(ctx context.Context, c *client.Client, args []string) error {
		id, err := command.WholeID(ctx, c, args[0])
		if err != nil {
			return err
		}
		return run(ctx, c, []string{id})
	})
	return env.Complete(cmd, command.InstanceIDs)
}
