package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/errtext"
)

func groupView(a *app) view[fsm.Group] {
	return view[fsm.Group]{
		name: func(g *fsm.Group) string { return g.Name },
		columns: []column[fsm.Group]{
			{title: "NAME", cell: func(g *fsm.Group) string { return g.Name }},
			{title: "TEMPLATE", cell: func(g *fsm.Group) string { return fmt.Sprintf("%s v%d", g.Template, g.Version) }},
			{title: "DESIRED", cell: func(g *fsm.Group) string { return strconv.Itoa(g.Desired) }},
			{title: "MIN", cell: func(g *fsm.Group) string { return strconv.Itoa(g.MinSize) }},
			{title: "MAX", cell: func(g *fsm.Group) string { return strconv.Itoa(g.MaxSize) }},
			{title: "ROUTES", cell: func(g *fsm.Group) string { return dash(groupRoutes(g)) }},
			{title: "BALANCER", wide: true, cell: func(g *fsm.Group) string { return dash(manner(g.Service)) }},
			{title: "ZONES", wide: true, cell: func(g *fsm.Group) string { return dash(strings.Join(g.Zones, ",")) }},
			{title: "NODES", wide: true, cell: func(g *fsm.Group) string { return dash(nodesOf(g)) }},
			{title: "PRIORITY", wide: true, cell: func(g *fsm.Group) string { return strconv.Itoa(g.Priority) }},
			{title: "SCALED", cell: func(g *fsm.Group) string { return a.age(g.LastScaledAt) }},
			{title: "AGE", cell: func(g *fsm.Group) string { return a.age(g.CreatedAt) }},
			{title: "REVISION", wide: true, cell: func(g *fsm.Group) string { return strconv.FormatUint(g.Revision, 10) }},
		},
	}
}

func groupCommand(a *app) *cobra.Command {
	r := resource[fsm.Group]{app: a, kind: "group", view: groupView(a), names: []namer{groupNames}, fields: groupFields, keep: completeGroupPatch, waits: true, createReplaces: true}
	r.flagGroups = deployFlagGroups
	r.preset = dropEmptyPublicService
	r.check = func(cmd *cobra.Command, d document) error { return completeHTTPS(cmd, d, nil) }
	r.after = a.afterGroupWrite
	return noun("group", "Manage groups of instances",
		groupStatus(a), groupWhy(a), r.create(createGroup), r.update(updateGroup), groupGet(a), groupList(a), groupDelete(a), groupScale(a), groupRetry(a), groupMaintenance(a),
		groupRollback(a), groupRestart(a), groupPromote(a), groupPause(a), groupResume(a), groupDecisions(a), groupActivities(a), groupAdvise(a), groupWatch(a))
}

// groupFields are the flags of create and update.
func groupFields(cmd *cobra.Command) *fields {
	f := &fields{}
	f.text(cmd, "template", "template", "template to launch instances from")
	f.integer(cmd, "version", "version", "template version (default: the latest)")
	f.integer(cmd, "desired", "desired", "desired number of instances")
	f.pairs(cmd, "label", "labels", "label to set")
	settingFields(cmd, f)
	return f
}

// settingFields are the flags of a group that deploy has too.
func settingFields(cmd *cobra.Command, f *fields) {
	f.integer(cmd, "min", "minSize", "minimum number of instances")
	f.integer(cmd, "max", "maxSize", "maximum number of instances")
	f.list(cmd, "zone", "zones", "zone to place instances in (repeatable)")
	placementFields(cmd, f)
	projectFields(cmd, f)
	f.integer(cmd, "priority", "priority", "priority for scarce capacity, from 0 to 1000; below --min, the group may displace instances of lower ones")
	serviceFields(cmd, f)
	httpsFields(cmd, f)
	updateFields(cmd, f)
	scalingFields(cmd, f)
	changeVolumesFlag(cmd)
	groupBackupFields(cmd, f)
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

// settled waits for a group, when asked to, and shows it.
func (a *app) settled(ctx context.Context, c *client.Client, g *fsm.Group, wait time.Duration, index uint64) error {
	if err := a.awaitGroup(ctx, c, g.Name, fsm.Release{}, wait, index); err != nil {
		return err
	}
	return showOne(a, a.Out, groupView(a), g)
}

func groupGet(a *app) *cobra.Command {
	cmd := a.verb("get NAME", "Show a group", "paceline group get web -o yaml", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			g, err := c.GetGroup(ctx, args[0])
			if err != nil {
				return err
			}
			if err := a.showGroup(ctx, c, g); err != nil {
				return err
			}
			return cmp.Or(a.printInternal(g), a.printLinks(ctx, c, g))
		})
	return a.live(cmd, groupNames)
}

func groupList(a *app) *cobra.Command {
	var template string
	cmd := listVerb(a, "list", "List groups", "paceline group list\npaceline group list --template web -o wide", exactly(0), groupItemView(a),
		func(ctx context.Context, c *client.Client, _ []string, opts ...client.Option) (*client.List[client.GroupItem], error) {
			return c.ListGroups(ctx, append(opts, client.WithFilter("template", template))...)
		})
	cmd.Flags().StringVar(&template, "template", "", "only show groups that use this template")
	return watchable(labelled(cmd))
}

func groupDelete(a *app) *cobra.Command {
	var w writeFlags
	var wait *time.Duration
	cmd := a.verb("delete NAME", "Drain a group's instances and delete it with its crons; its volumes are kept", "paceline group delete web --wait", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			crons, _ := cronNames(ctx, c, args) // only for a note; nodes of older versions have none

			var meta client.Meta
			if _, err := c.DeleteGroup(ctx, args[0], append(w.options(), client.Capture(&meta))...); err != nil {
				return err
			}
			if len(crons) > 0 {
				_, _ = printf(a.Err, "note: the group's crons are deleted with it: %s\n", strings.Join(crons, ", "))
			}
			a.noteKeptVolumes(ctx, c, args[0])
			if err := awaitGone(ctx, a, *wait, "group "+args[0], meta.Index, readerOf(c.GetGroup, args[0])); err != nil {
				return err
			}
			if *wait > 0 {
				return a.said("group %s deleted", args[0])
			}
			return a.said("group %s will be deleted once its instances have drained", args[0])
		})
	w.add(cmd)
	wait = waitFlag(cmd, "the group is deleted")
	return a.live(cmd, groupNames)
}

func groupScale(a *app) *cobra.Command {
	var reason, key string
	var from int
	var wait *time.Duration
	var cmd *cobra.Command
	cmd = a.verb("scale NAME SIZE", "Set a group's desired size",
		"paceline group scale web 5 --wait\npaceline group scale web 5 --from 3 --reason 'launch day'", exactly(2),
		func(ctx context.Context, c *client.Client, args []string) error {
			size, err := strconv.Atoi(args[1])
			if err != nil || args[1][0] == '+' {
				return usagef("SIZE must be a whole number (the new size, not a change), not %q", args[1])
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
			return a.settled(ctx, c, g, *wait, meta.Index)
		})
	cmd.Flags().StringVar(&reason, "reason", "", "reason to record in the group's activities")
	cmd.Flags().IntVar(&from, "from", 0, "only scale if the current desired size equals this value")
	cmd.Flags().StringVar(&key, "idempotency-key", "", "key that makes retries of this command apply only once (valid for 24 hours)")
	wait = waitFlag(cmd, "every instance is healthy")
	return a.live(cmd, groupNames)
}

func groupRetry(a *app) *cobra.Command {
	var wait *time.Duration
	cmd := a.verb("retry NAME", "Retry failed instance launches immediately", "paceline group retry web --wait", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			var meta client.Meta
			g, err := c.RetryGroup(ctx, args[0], client.Capture(&meta))
			if err != nil {
				return err
			}
			return a.settled(ctx, c, g, *wait, meta.Index)
		})
	wait = waitFlag(cmd, "every instance is healthy")
	return a.live(cmd, groupNames)
}

func groupStatus(a *app) *cobra.Command {
	var again *bool
	cmd := a.verb("status NAME", "Show a group's desired and actual state", "paceline group status web\npaceline group status web --watch", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			return a.status(ctx, c, args[0], *again)
		})
	again = watchFlag(cmd)
	return a.live(cmd, groupNames)
}

func groupWatch(a *app) *cobra.Command {
	cmd := a.verb("watch NAME", "Watch a group's status until interrupted", "paceline group watch web\npaceline group watch web -o jsonl", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			return a.status(ctx, c, args[0], true)
		})
	return a.live(cmd, groupNames)
}

// statusOf is a group's status, with its service for those who look at it.
type statusOf struct {
	*client.GroupStatus
	service *fsm.Service
	nodes   string
	failure *failedOutput
	// watched is the rollout whose watch explains what the group runs; see watchedRollout.
	watched *fsm.Rollout
}

// versions says how many instances are of which version.
func versions(list []client.VersionCount) string {
	parts := make([]string, len(list))
	for k, v := range list {
		parts[k] = fmt.Sprintf("%d on %s v%d", v.Current, v.Template, v.Version)
	}
	return strings.Join(parts, ", ")
}

func (a *app) status(ctx context.Context, c *client.Client, name string, again bool) error {
	read := func(ctx context.Context, opts ...client.Option) (*statusOf, error) {
		st, err := c.GroupStatus(ctx, name, opts...)
		if err != nil || !a.human() {
			return &statusOf{GroupStatus: st}, err
		}
		g, err := c.GetGroup(ctx, name)
		if err != nil {
			return nil, err
		}
		watched, err := watchedRollout(ctx, c, st.Rollout)
		if err != nil {
			return nil, err
		}
		return &statusOf{st, g.Service, nodesOf(g), a.readFailedOutput(ctx, c, currentFailure(st)), watched}, nil
	}
	return watch(ctx, a, again, read, func(w io.Writer, st *statusOf) error {
		switch a.output {
		case "json", "yaml", "jsonl":
			return a.encodeLine(w, st.GroupStatus)
		case "name":
			_, err := fmt.Fprintln(w, st.Group)
			return err
		}
		_, err := printf(w, "group      %s (template %s v%d)\nsize       desired %d, between %d and %d\nnow        %d current, %d running, %d healthy\n",
			st.Group, st.Template, st.Version, st.Desired, st.MinSize, st.MaxSize, st.Current, st.Running, st.Healthy)
		if st.Priority > 0 {
			_, _ = printf(w, "priority   %d\n", st.Priority)
		}
		_, _ = printf(w, "versions   %s\n", dash(versions(st.Versions)))
		if r := st.Rollout; r != nil && !r.IsFirst() && r.State != fsm.RolloutSucceeded {
			_, _ = printf(w, "rollout    %s, %s\n", r.Title(), strings.TrimSuffix(string(r.State)+": "+cleanField(errtext.Outcome(r.Outcome)), ": "))
		}
		if r := st.watched; r != nil && r.Watch.State != "" && r.Watch.State != fsm.WatchPassed {
			_, _ = printf(w, "watch      %s\n", describeWatch(r))
		}
		if st.nodes != "" {
			_, _ = printf(w, "nodes      %s\n", st.nodes)
		}
		if st.service != nil {
			_, _ = printf(w, "routes     %s (%s)\n", routes(st.service), manner(st.service))
		}
		printVolumes(w, st.Volumes)
		a.printMaintenance(w, st.GroupStatus)
		_, _ = printf(w, "why        %s\n", st.Explanation)
		if st.LastChange != nil {
			_, _ = printf(w, "changed    %s\n", a.lastChange(st.LastChange))
		}
		if err != nil || len(st.Instances) == 0 {
			return err
		}
		_, _ = fmt.Fprintln(w)
		err = showTable(a, w, instanceView(a), st.Instances)
		st.failure.section(w)
		return err
	})
}
