// Package groupcmd has the commands group and instance.
package groupcmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/await"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/follow"
	"github.com/pacelinehq/paceline/cmd/cli/groupflags"
	"github.com/pacelinehq/paceline/cmd/cli/keyspacecmd"
	"github.com/pacelinehq/paceline/cmd/cli/logs"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/rolloutcmd"
	"github.com/pacelinehq/paceline/cmd/cli/runcmd"
	"github.com/pacelinehq/paceline/cmd/cli/scalingcmd"
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/cmd/cli/trafficcmd"
	"github.com/pacelinehq/paceline/cmd/cli/volumecmd"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/errtext"
)

func groupView(out *output.Printer) output.View[fsm.Group] {
	return output.NewView([]output.Column[fsm.Group]{
		{Title: "NAME", Cell: func(g *fsm.Group) string { return g.Name }},
		{Title: "TEMPLATE", Cell: func(g *fsm.Group) string { return fmt.Sprintf("%s v%d", g.Template, g.Version) }},
		{Title: "DESIRED", Cell: func(g *fsm.Group) string { return strconv.Itoa(g.Desired) }},
		{Title: "MIN", Cell: func(g *fsm.Group) string { return strconv.Itoa(g.MinSize) }},
		{Title: "MAX", Cell: func(g *fsm.Group) string { return strconv.Itoa(g.MaxSize) }},
		{Title: "SET", IsOptional: true, Cell: func(g *fsm.Group) string { return g.Set }},
		{Title: "ROUTES", Cell: func(g *fsm.Group) string { return output.Dash(groupRoutes(g)) }},
		{Title: "BALANCER", Wide: true, Cell: func(g *fsm.Group) string { return output.Dash(describeBalancing(g.Service)) }},
		{Title: "ZONES", Wide: true, Cell: func(g *fsm.Group) string { return output.Dash(strings.Join(g.Zones, ",")) }},
		{Title: "NODES", Wide: true, Cell: func(g *fsm.Group) string { return output.Dash(describeNodes(g)) }},
		{Title: "PRIORITY", Wide: true, Cell: func(g *fsm.Group) string { return strconv.Itoa(g.Priority) }},
		{Title: "SCALED", Cell: func(g *fsm.Group) string { return out.Age(g.LastScaledAt) }},
		{Title: "AGE", Cell: func(g *fsm.Group) string { return out.Age(g.CreatedAt) }},
		{Title: "REVISION", Wide: true, Cell: func(g *fsm.Group) string { return strconv.FormatUint(g.Revision, 10) }},
	})
}

// Command makes `paceline group`.
func Command(env *command.Env) *cobra.Command {
	r := spec.Resource[fsm.Group]{Env: env, Kind: "group", View: groupView(env.Out), Names: []command.Namer{command.GroupNames}, Fields: groupFields, Waits: true, CreateReplaces: true}
	r.Keep = func(ctx context.Context, out *output.Printer, c *client.Client, cmd *cobra.Command, name string, patch spec.Document) error {
		return groupflags.ResolvePatch(ctx, out, c, cmd, name, patch)
	}
	r.HasOtherChanges = func(cmd *cobra.Command) bool {
		return groupflags.ScaleOn(cmd) != nil || groupflags.AllowsVolumeChanges(cmd)
	}
	r.Options = func(cmd *cobra.Command, name string) []client.Option {
		groupflags.NotePushedMetric(env.Out, cmd, name)
		return slices.Concat(groupflags.ScaleOn(cmd), groupflags.ChangeVolumes(cmd), groupflags.AdoptData(cmd))
	}
	r.FlagGroups = spec.DeployFlagGroups
	r.Preset = groupflags.ResolveNew
	r.Check = func(cmd *cobra.Command, d spec.Document) error { return groupflags.ResolveHTTPS(cmd, d, nil) }
	r.After = afterGroupWrite
	cmd := command.Noun("group", "Manage groups of instances",
		groupStatus(env), r.Create(createGroup), r.Update(updateGroup), groupGet(env), groupList(env), groupDelete(env), groupScale(env), groupRetry(env), groupMaintenance(env), groupWatch(env))
	cmd.AddCommand(rolloutcmd.GroupVerbs(env)...)
	cmd.AddCommand(scalingcmd.GroupVerbs(env)...)
	return cmd
}

// groupFields are the flags of create and update.
func groupFields(cmd *cobra.Command) *spec.Fields {
	f := &spec.Fields{}
	f.Text(cmd, "template", "template", "template to launch instances from")
	f.Integer(cmd, "version", "version", "template version (default: the latest)")
	f.Integer(cmd, "desired", "desired", "desired number of instances")
	f.Pairs(cmd, "label", "labels", "label to set")
	groupflags.Fields(cmd, f)
	if cmd.Name() == "create" {
		groupflags.AdoptDataFlag(cmd)
	}
	return f
}

// Examples of the verbs that all resources have.
const (
	createGroup = "paceline group create web --template web --min 2 --max 6 --wait\n" +
		"paceline group create web --template web --min 2 --max 6 --route --host shop.example.org --sessions sticky\n" +
		"paceline group create web --template web --min 1 --max 20 --route --scale-on requests=100\n" +
		"paceline group create db --template db --min 1 --max 1 --internal=5432/tcp\n" +
		"paceline group create logs --template shipper --every-node --node-label role=worker\n" +
		"paceline group create -f web-group.yaml"
	updateGroup = "paceline group update web --max 10\n" +
		"paceline group update web --template web --wait   # roll out the template's latest version\n" +
		"paceline group update web --priority 10           # get capacity first on a full fleet\n" +
		"paceline group update web --balancer least_requests"
)

// showSettled shows a group. If wait is not 0, it first waits until the group is healthy after the write with this log index.
func showSettled(ctx context.Context, out *output.Printer, c *client.Client, g *fsm.Group, wait time.Duration, index uint64) error {
	if err := await.Group(ctx, out, c, g.Name, fsm.Release{}, wait, index); err != nil {
		return err
	}
	return output.Show(out, groupView(out), g)
}

func groupGet(env *command.Env) *cobra.Command {
	cmd := env.Verb("get NAME", "Show a group", "paceline group get web -o yaml", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			g, err := c.GetGroup(ctx, args[0])
			if err != nil {
				return err
			}
			if err := showGroup(ctx, env.Out, c, g); err != nil {
				return err
			}
			return cmp.Or(PrintInternal(env.Out, g), PrintLinks(ctx, env.Out, c, g))
		})
	return env.Complete(cmd, command.GroupNames)
}

func groupList(env *command.Env) *cobra.Command {
	var template string
	cmd := command.ListVerb(env, "list", "List groups", "paceline group list\npaceline group list --template web -o wide", command.Exactly(0), groupItemView(env.Out),
		func(ctx context.Context, c *client.Client, _ []string, opts ...client.Option) (*client.List[client.GroupItem], error) {
			return c.ListGroups(ctx, append(opts, client.WithFilter("template", template))...)
		})
	cmd.Flags().StringVar(&template, "template", "", "only show groups that use this template")
	return command.WithWatch(command.WithLabels(cmd))
}

func groupDelete(env *command.Env) *cobra.Command {
	var w command.WriteFlags
	var wait *time.Duration
	cmd := env.Verb("delete NAME", "Drain a group's instances and delete it with its crons; its volumes and durable keys are kept", "paceline group delete web --wait", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			crons, _ := runcmd.CronNames(ctx, c, args) // only for a note

			var meta client.Meta
			if _, err := c.DeleteGroup(ctx, args[0], append(w.Options(), client.Capture(&meta))...); err != nil {
				return err
			}
			if len(crons) > 0 {
				env.Out.Notef("note: the group's crons are deleted with it: %s", strings.Join(crons, ", "))
			}
			volumecmd.NoteKeptVolumes(ctx, env.Out, c, args[0])
			keyspacecmd.NoteKeptDurableKeys(ctx, env.Out, c, args[0])
			if err := await.Gone(ctx, env.Out, *wait, "group "+args[0], meta.Index, command.ReaderOf(c.GetGroup, args[0])); err != nil {
				return err
			}
			if *wait > 0 {
				return env.Out.Say("group %s deleted", args[0])
			}
			return env.Out.Say("group %s will be deleted once its instances have drained", args[0])
		})
	w.Add(cmd)
	wait = await.Flag(cmd, "the group is deleted")
	return env.Complete(cmd, command.GroupNames)
}

func groupScale(env *command.Env) *cobra.Command {
	var reason, key string
	var from int
	var wait *time.Duration
	var cmd *cobra.Command
	cmd = env.Verb("scale NAME SIZE", "Set a group's desired size",
		"paceline group scale web 5 --wait\npaceline group scale web 5 --from 3 --reason 'launch day'", command.Exactly(2),
		func(ctx context.Context, c *client.Client, args []string) error {
			size, err := strconv.Atoi(args[1])
			if err != nil || args[1][0] == '+' {
				return exit.Usagef("SIZE must be a whole number (the new size, not a change), not %q", args[1])
			}
			req := client.ScaleRequest{Desired: size, Reason: reason}
			if cmd.Flags().Changed("from") {
				req.From = &from
			}
			var meta client.Meta
			g, err := c.ScaleGroup(ctx, args[0], req, client.WithIdempotencyKey(key), client.Capture(&meta))
			if err != nil {
				return err
			}

			if meta.Warning != "" {
				env.Out.Warn([]string{meta.Warning})
			}
			return showSettled(ctx, env.Out, c, g, *wait, meta.Index)
		})
	cmd.Long = `Set a group's desired size.

If the group has policies, they override this size. To keep it, first suspend
them with "paceline autoscaler suspend".`
	cmd.Flags().StringVar(&reason, "reason", "", "reason to record in the group's activities")
	cmd.Flags().IntVar(&from, "from", 0, "only scale if the current desired size equals this value")
	cmd.Flags().StringVar(&key, "idempotency-key", "", "key that makes retries of this command apply only once (valid for 24 hours)")
	wait = await.Flag(cmd, "every instance is healthy")
	return env.Complete(cmd, command.GroupNames)
}

func groupRetry(env *command.Env) *cobra.Command {
	var wait *time.Duration
	cmd := env.Verb("retry NAME", "Retry failed instance launches immediately", "paceline group retry web --wait", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			var meta client.Meta
			g, err := c.RetryGroup(ctx, args[0], client.Capture(&meta))
			if err != nil {
				return err
			}
			return showSettled(ctx, env.Out, c, g, *wait, meta.Index)
		})
	wait = await.Flag(cmd, "every instance is healthy")
	return env.Complete(cmd, command.GroupNames)
}

func groupStatus(env *command.Env) *cobra.Command {
	var watch *bool
	cmd := env.Verb("status NAME", "Show a group's desired and actual state", "paceline group status web\npaceline group status web --watch", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			return showGroupStatus(ctx, env.Out, c, args[0], *watch)
		})
	watch = command.WatchFlag(cmd)
	return env.Complete(cmd, command.GroupNames)
}

func groupWatch(env *command.Env) *cobra.Command {
	cmd := env.Verb("watch NAME", "Watch a group's status until interrupted", "paceline group watch web\npaceline group watch web -o jsonl", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			return showGroupStatus(ctx, env.Out, c, args[0], true)
		})
	return env.Complete(cmd, command.GroupNames)
}

// detailedStatus is a group's status with the details that only the output for people has.
type detailedStatus struct {
	*client.GroupStatus
	service *fsm.Service
	nodes   string
	// hasTurns is that of the group's version.
	hasTurns bool
	failure  *logs.FailedOutput
	// watched is the rollout whose watch explains what the group runs; see follow.WatchedRollout.
	watched *fsm.Rollout
}

// hasTurns reports whether a group's version is known to have turns.
func hasTurns(ctx context.Context, c *client.Client, g *fsm.Group) bool {
	if !g.Service.IsDurable() {
		return false
	}

	t, err := c.GetTemplateVersion(ctx, g.Template, g.Version)
	return err == nil && t.Turns
}

// describeVersions returns the number of instances of each version, such as "2 on web v3, 1 on web v4".
func describeVersions(list []client.VersionCount) string {
	parts := make([]string, len(list))
	for k, v := range list {
		parts[k] = fmt.Sprintf("%d on %s v%d", v.Current, v.Template, v.Version)
	}
	return strings.Join(parts, ", ")
}

// showGroupStatus prints a group's status and its instances; with watch, again after each change.
func showGroupStatus(ctx context.Context, out *output.Printer, c *client.Client, name string, watch bool) error {
	read := func(ctx context.Context, opts ...client.Option) (*detailedStatus, error) {
		st, err := c.GroupStatus(ctx, name, opts...)
		if err != nil || !out.ForPeople() {
			return &detailedStatus{GroupStatus: st}, err
		}
		g, err := c.GetGroup(ctx, name)
		if err != nil {
			return nil, err
		}
		watched, err := follow.WatchedRollout(ctx, c, st.Rollout)
		if err != nil {
			return nil, err
		}
		return &detailedStatus{st, g.Service, describeNodes(g), hasTurns(ctx, c, g), logs.ReadFailedOutput(ctx, out, c, logs.CurrentFailure(st)), watched}, nil
	}
	return command.Watch(ctx, out, watch, read, func(w io.Writer, st *detailedStatus) error {
		switch out.Format {
		case "json", "yaml", "jsonl":
			return out.EncodeTo(w, st.GroupStatus)
		case "name":
			_, err := fmt.Fprintln(w, st.Group)
			return err
		}
		_, err := output.Printf(w, "group      %s (template %s v%d)\nsize       desired %d, between %d and %d\nnow        %d current, %d running, %d healthy\n",
			st.Group, st.Template, st.Version, st.Desired, st.MinSize, st.MaxSize, st.Current, st.Running, st.Healthy)
		if st.Priority > 0 {
			_, _ = output.Printf(w, "priority   %d\n", st.Priority)
		}
		_, _ = output.Printf(w, "versions   %s\n", output.Dash(describeVersions(st.Versions)))
		if r := st.Rollout; r != nil && !r.IsFirst() && r.State != fsm.RolloutSucceeded {
			_, _ = output.Printf(w, "rollout    %s, %s\n", r.Title(), strings.TrimSuffix(string(r.State)+": "+output.EscapeField(errtext.Outcome(r.Outcome)), ": "))
		}
		if r := st.watched; r != nil && r.Watch.State != "" && r.Watch.State != fsm.WatchPassed {
			_, _ = output.Printf(w, "watch      %s\n", follow.DescribeWatch(r))
		}
		if st.nodes != "" {
			_, _ = output.Printf(w, "nodes      %s\n", st.nodes)
		}
		if st.service != nil {
			_, _ = output.Printf(w, "routes     %s (%s)\n", Routes(st.service), describeBalancing(st.service))
		}
		if st.hasTurns {
			_, _ = output.Printf(w, "protocol   turns\n")
		}
		volumecmd.PrintVolumes(w, st.Volumes)
		printMaintenance(out, w, st.GroupStatus)
		_, _ = output.Printf(w, "why        %s\n", st.Explanation)
		if st.LastChange != nil {
			_, _ = output.Printf(w, "changed    %s\n", describeLastChange(out, st.LastChange))
		}
		if err != nil {
			return err
		}
		err = output.AppendTable(out, w, instanceView(out), st.Instances)
		st.failure.PrintSection(w)
		return err
	})
}

// describeLastChange describes the last change of a group's size: when, by whom and why.
func describeLastChange(out *output.Printer, x *client.SizeChange) string {
	by := cmp.Or(x.Policy, x.Actor)
	return fmt.Sprintf("%s, %s ago, by %s: %s", output.SizeChange(x.From, x.To), out.Age(x.At), output.Dash(by), x.Reason)
}

// groupItemView is [groupView] for a list, with the numbers of running and healthy instances.
func groupItemView(out *output.Printer) output.View[client.GroupItem] {
	v := output.View[client.GroupItem]{Name: func(g *client.GroupItem) string { return g.Name }}
	for _, c := range groupView(out).Columns {
		cell := func(g *client.GroupItem) string {
			return c.Cell(&g.Group) + maintenanceMark(c.Title, g.MaintenanceSince)
		}
		v.Columns = append(v.Columns, output.Column[client.GroupItem]{Title: c.Title, Wide: c.Wide, IsList: c.IsList, IsOptional: c.IsOptional, Cell: cell})
		if c.Title == "DESIRED" {
			v.Columns = append(v.Columns,
				output.Column[client.GroupItem]{Title: "RUNNING", Cell: func(g *client.GroupItem) string { return strconv.Itoa(g.Status.Running) }},
				output.Column[client.GroupItem]{Title: "HEALTHY", Cell: func(g *client.GroupItem) string { return strconv.Itoa(g.Status.Healthy) }})
		}
	}
	return v
}

// afterGroupWrite notes which volumes of a group start empty, and warns about nodes that may lack its access rules and about its
// certificates.
func afterGroupWrite(ctx context.Context, out *output.Printer, c *client.Client, g *fsm.Group) error {
	if g.MaxSize <= 1 { // a group with volumes has at most one instance
		for _, v := range command.VolumesOf(ctx, c, g.Name) {
			if v.State == client.VolumePending || v.State == client.VolumeCreating {
				out.Notef("note: volume %s is new and empty", v.Title())
			}
		}
	}
	WarnOfUnreachedNodes(ctx, out, c, g)
	return trafficcmd.CheckCertificates(ctx, out, c, g)
}

// describeNodes describes the nodes that a group runs on, apart from zones; "" for any.
func describeNodes(g *fsm.Group) string {
	labels := strings.Join(g.NodeSelector(), ",")
	switch {
	case !g.EveryNode:
		return labels
	case labels == "":
		return "every node"
	}
	return "every node with " + labels
}
