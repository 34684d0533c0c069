// Package monitorcmd has the commands status, events, health, notifier, top and ui.
package monitorcmd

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
	"github.com/pacelinehq/paceline/cmd/cli/clustercmd"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/keyspacecmd"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/scalingcmd"
	"github.com/pacelinehq/paceline/cmd/cli/volumecmd"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

const (
	// bareCommandTimeout is how long `paceline` without a command looks for a node.
	bareCommandTimeout = 300 * time.Millisecond
	// maxGroupsAskedWhy bounds the requests of [launchObstacle], each of which costs the node a plan.
	maxGroupsAskedWhy = 3
)

// StatusCommand makes `paceline status`.
func StatusCommand(env *command.Env) *cobra.Command {
	var watch *bool
	var check bool
	cmd := env.Verb("status", "Show an overview of the cluster, its problems and warnings",
		"paceline status\npaceline status --watch\npaceline status --check || echo 'something is wrong'", command.Exactly(0),
		func(ctx context.Context, c *client.Client, _ []string) error {
			return showClusterStatus(ctx, env, c, *watch, check)
		})
	cmd.Flags().BoolVar(&check, "check", false, "exit with code 1 if there are problems; warnings do not count")
	watch = command.WatchFlag(cmd)
	return cmd
}

// showClusterStatus prints the cluster's status; with watch, again after each change. With check, problems are an error.
func showClusterStatus(ctx context.Context, env *command.Env, c *client.Client, watch, check bool) error {
	env.Cluster.SkipStaleWarning()
	problems := 0
	read := func(ctx context.Context, opts ...client.Option) (*client.Status, error) {
		return c.Status(ctx, append(opts, client.WithFilter("wait", clustercmd.StatusWaitLimit))...)
	}
	err := command.Watch(ctx, env.Out, watch, read, func(w io.Writer, st *client.Status) error {
		faults, _ := faultsOf(st)
		problems = len(faults)

		switch env.Out.Format {
		case "json", "yaml", "jsonl":
			return env.Out.EncodeTo(w, st)
		case "name":
			return output.WriteRows(env.Out, w, nodeSummaryView(env.Out, st), st.Nodes)
		}
		if err := showStatus(env.Out, w, st, launchObstacle(ctx, c, st), durableCounts(ctx, c, st)); err != nil {
			return err
		}
		return WriteGaps(w, st.Gaps, env.Cluster.NamedCluster())
	})
	if err == nil && check && problems > 0 {
		return fmt.Errorf("the cluster has %s", format.Count(problems, "problem"))
	}
	return err
}

// StatusOrHelp runs `paceline` without a command. It shows the status if a node responds at once, and otherwise the help.
func StatusOrHelp(env *command.Env, cmd *cobra.Command) error {
	c, err := env.Cluster.ConnectWithin(bareCommandTimeout)
	if err != nil {
		return cmd.Help()
	}
	defer c.Close()
	if err := showClusterStatus(cmd.Context(), env, c, false, false); err != nil {
		return cmd.Help()
	}
	env.Out.Notef("\nfor a list of commands: paceline --help")
	return nil
}

// launchObstacle returns why a group cannot launch its missing instances, or "". The cluster reports that as a problem only after a
// while, so this asks the first few such groups. It ignores failed reads.
func launchObstacle(ctx context.Context, c *client.Client, st *client.Status) string {
	if len(st.Problems) > 0 {
		return ""
	}

	asked := 0
	for _, g := range st.Groups {
		if g.Deleting || g.Current+g.Completed >= g.Desired || asked == maxGroupsAskedWhy {
			continue
		}

		asked++
		why, err := c.Why(ctx, g.Name)
		if err == nil && len(why.Blocked) > 0 {
			return fmt.Sprintf("group %s is waiting: %s", g.Name, why.Blocked[0])
		}
	}
	return ""
}

// showStatus prints the verdict and the findings, and then the tables of nodes, pools, groups, volumes, keyspaces and durable keys.
func showStatus(out *output.Printer, w io.Writer, st *client.Status, obstacle string, durable []client.DurableCounts) error {
	var b strings.Builder
	WriteFindings(&b, st, obstacle)
	for _, weakness := range st.Cluster.Insecure {
		_, _ = output.Printf(&b, "INSECURE: %s\n", weakness)
	}
	leader := "no leader"
	if st.Cluster.Leader != "" {
		leader = "leader " + st.Cluster.Leader
	}
	_, _ = output.Printf(&b, "\ncluster    %s, %s\n", leader, clustercmd.DescribeQuorum(st.Cluster))
	s := st.Sessions
	_, _ = output.Printf(&b, "sessions   %d sticky (%d orphaned), %d with data\n\n", s.Sticky, s.Orphaned, s.Shared)
	if _, err := io.WriteString(w, b.String()); err != nil {
		return err
	}

	err := cmp.Or(
		output.WriteTable(out, w, nodeSummaryView(out, st), st.Nodes),
		output.AppendTable(out, w, scalingcmd.PoolSummaryView, st.Pools),
		output.AppendTable(out, w, groupSummaryView(out), st.Groups),
		output.AppendTable(out, w, volumecmd.SummaryView(out), st.Volumes),
		output.AppendTable(out, w, keyspaceSummaryView(), st.Keyspaces),
	)
	for _, k := range st.Keyspaces {
		keyspacecmd.ShowReshard(out, w, k.Reshard)
	}
	if err := cmp.Or(err, output.AppendTable(out, w, durableCountsView, durable), output.AppendTable(out, w, changeView(out), st.Changes)); err != nil {
		return err
	}
	if st.Truncated {
		out.Notef("output truncated: the cluster has %s and %s", format.Count(st.Totals.Nodes, "node"), format.Count(st.Totals.Groups, "group"))
	}
	return nil
}

func keyspaceSummaryView() output.View[client.KeyspaceSummary] {
	number := func(title string, of func(*client.KeyspaceSummary) int) output.Column[client.KeyspaceSummary] {
		return output.Column[client.KeyspaceSummary]{Title: title, Cell: func(k *client.KeyspaceSummary) string { return strconv.Itoa(of(k)) }}
	}

	replicas := func(k *client.KeyspaceSummary) string {
		if k.Owners != "" {
			return "-"
		}
		return strconv.Itoa(k.Replicas)
	}

	return output.NewView([]output.Column[client.KeyspaceSummary]{
		{Title: "KEYSPACE", Cell: func(k *client.KeyspaceSummary) string { return k.Name }},
		number("SHARDS", func(k *client.KeyspaceSummary) int { return k.Shards }),
		{Title: "REPLICAS", Cell: replicas},
		number("SETTLED", func(k *client.KeyspaceSummary) int { return k.Settled }),
		number("MOVING", func(k *client.KeyspaceSummary) int { return k.Moving }),
		number("SHORT", func(k *client.KeyspaceSummary) int { return k.Short }),
		number("UNAVAILABLE", func(k *client.KeyspaceSummary) int { return k.Unavailable }),
	})
}

func nodeSummaryView(out *output.Printer, st *client.Status) output.View[client.NodeSummary] {
	return output.NewView([]output.Column[client.NodeSummary]{
		{Title: "NODE", Cell: func(n *client.NodeSummary) string { return n.Name }},
		{Title: "STATE", Cell: func(n *client.NodeSummary) string { return StateWithConditions(n, st) }},
		{Title: "SINCE", Cell: func(n *client.NodeSummary) string { return out.Age(n.Since) }},
		{Title: "ROLE", Cell: func(n *client.NodeSummary) string { return output.Dash(n.Role) }},
		{Title: "ZONE", Cell: func(n *client.NodeSummary) string { return output.Dash(n.Zone) }},
		{Title: "POOL", When: func() bool { return len(st.Pools) > 0 }, Cell: func(n *client.NodeSummary) string { return output.Dash(n.Pool) }},
		{Title: "VERSION", Cell: func(n *client.NodeSummary) string { return output.Dash(n.Version) }},
		{Title: "INSTANCES", Cell: func(n *client.NodeSummary) string { return strconv.Itoa(n.Instances) }},
		{Title: "CPU RESERVED", Cell: func(n *client.NodeSummary) string {
			return output.Decimal(n.Used.CPU) + "/" + output.Decimal(n.Resources.CPU)
		}},
		{Title: "MEMORY RESERVED", Cell: func(n *client.NodeSummary) string {
			return fmt.Sprintf("%d/%dMiB", n.Used.MemoryMiB, n.Resources.MemoryMiB)
		}},
	})
}

// leastHealthyGroup returns the group that lacks the most healthy instances, or nil if none lacks any.
func leastHealthyGroup(groups []client.GroupSummary) *client.GroupSummary {
	var worst *client.GroupSummary
	mostMissing := 0
	for k := range groups {
		g := &groups[k]
		if missing := g.Desired - g.Completed - g.Healthy; !g.Deleting && missing > mostMissing {
			worst, mostMissing = g, missing
		}
	}
	return worst
}

func groupSummaryView(out *output.Printer) output.View[client.GroupSummary] {
	return output.NewView([]output.Column[client.GroupSummary]{
		{Title: "GROUP", Cell: func(g *client.GroupSummary) string { return g.Name }},
		{Title: "TEMPLATE", Cell: func(g *client.GroupSummary) string { return fmt.Sprintf("%s v%d", g.Template, g.Version) }},
		{Title: "DESIRED", Cell: func(g *client.GroupSummary) string { return strconv.Itoa(g.Desired) }},
		{Title: "RUNNING", Cell: func(g *client.GroupSummary) string { return strconv.Itoa(g.Running) }},
		{Title: "HEALTHY", Cell: func(g *client.GroupSummary) string { return strconv.Itoa(g.Healthy) }},
		{Title: "PASSING", IsOptional: true, Cell: passingOf},
		{Title: "SET", IsOptional: true, Cell: setOf},
		{Title: "LIMITS", Cell: limitsOf},
		{Title: "POLICIES", IsList: true, Cell: policiesOf},
		{Title: "NOW", Cell: func(g *client.GroupSummary) string {
			if first, _, more := strings.Cut(g.Explanation, "; "); more && out.Format != "wide" {
				return first + " …"
			}
			return g.Explanation
		}},
	})
}

var signOf = map[fsm.Operator]string{fsm.Greater: ">", fsm.Less: "<", fsm.GreaterEqual: "≥", fsm.LessEqual: "≤"}

// policiesOf returns a cell with a line for each policy: its rule, and the last value of its metric.
func policiesOf(g *client.GroupSummary) string {
	var lines []string
	for _, p := range g.Policies {
		line := p.Name + ": " + p.Rule
		if sign, isStep := signOf[p.Operator]; isStep {
			line = fmt.Sprintf("%s: %s %s %s", p.Name, p.Metric, sign, output.Decimal(p.Threshold))
		}
		switch {
		case p.Mode == fsm.ModeShadow:
			line += " (shadow)"
		case !p.Enabled:
			line += " (off)"
		case p.Value != nil:
			line += fmt.Sprintf(" (now %.4g)", *p.Value)
		}
		lines = append(lines, line)
	}
	return output.ListCell(lines)
}

func changeView(out *output.Printer) output.View[client.SizeChange] {
	return output.View[client.SizeChange]{
		Name: func(x *client.SizeChange) string { return x.Group },
		Columns: []output.Column[client.SizeChange]{
			{Title: "SCALED", Cell: func(x *client.SizeChange) string { return out.Age(x.At) + " ago" }},
			{Title: "GROUP", Cell: func(x *client.SizeChange) string { return x.Group }},
			{Title: "SIZE", Cell: func(x *client.SizeChange) string { return output.SizeChange(x.From, x.To) }},
			{Title: "WHY", Cell: func(x *client.SizeChange) string { return x.Reason }},
		},
	}
}

// conditionTypes are also the codes of the problems and warnings that report them.
var conditionTypes = []fsm.ConditionType{
	fsm.ConditionDiskLow, fsm.ConditionDiskFull, fsm.ConditionDiskStalled, fsm.ConditionLogNotApplied,
	fsm.ConditionStoreClosed, fsm.ConditionStoreDamaged, fsm.ConditionStoreFull, fsm.ConditionStoreSetAside,
	fsm.ConditionDriverDown, fsm.ConditionPortNotOpen, fsm.ConditionResourcesExhausted, fsm.ConditionPeerPortBlocked,
	fsm.ConditionMemoryLow, fsm.ConditionMemoryFull,
	fsm.ConditionReplicaRepaired, fsm.ConditionReplicaWaiting, fsm.ConditionReplicaUnchecked, fsm.ConditionReplicaSetAside, fsm.ConditionReplicaDiffers,
}

// StateWithConditions is a node's state for the table of a status, such as "ready (disk_full)".
func StateWithConditions(n *client.NodeSummary, st *client.Status) string {
	var codes []string
	for _, p := range slices.Concat(st.Problems, st.Warnings) {
		if p.Name == n.Name && slices.Contains(conditionTypes, fsm.ConditionType(p.Code)) {
			codes = append(codes, p.Code)
		}
	}

	state := clustercmd.StateWithDrain(n.State, n.Drained)
	if len(codes) == 0 {
		return state
	}
	return state + " (" + strings.Join(codes, ", ") + ")"
}

// passingOf returns how many instances pass their traffic check, or "" for a group without one.
func passingOf(g *client.GroupSummary) string {
	if g.Passing == nil {
		return ""
	}
	return strconv.Itoa(*g.Passing)
}

func setOf(g *client.GroupSummary) string {
	if g.ServesSet {
		return g.Set + " (serves)"
	}
	return g.Set
}

func limitsOf(g *client.GroupSummary) string {
	if g.EveryNode {
		return "every node"
	}
	return fmt.Sprintf("%d to %d", g.MinSize, g.MaxSize)
}
