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
	"github.com/pacelinehq/paceline/internal/text/format"
)

const (
	// bareTime is how long `paceline` without a command looks for a node.
	bareTime = 300 * time.Millisecond
	// leaderlessEach is how often a cluster's status is read at least: one without
	// a leader has no news to wait for.
	leaderlessEach = "2s"
	// maxGroupsAskedWhy bounds the requests of [launchObstacle], each of which costs the node a plan.
	maxGroupsAskedWhy = 3
)

func statusCommand(a *app) *cobra.Command {
	var again *bool
	var check bool
	cmd := a.verb("status", "Show an overview of the cluster, its problems and warnings",
		"paceline status\npaceline status --watch\npaceline status --check || echo 'something is wrong'", exactly(0),
		func(ctx context.Context, c *client.Client, _ []string) error {
			return a.clusterStatus(ctx, c, *again, check)
		})
	cmd.Flags().BoolVar(&check, "check", false, "exit with code 1 if there are problems; warnings do not count")
	again = watchFlag(cmd)
	return cmd
}

func (a *app) clusterStatus(ctx context.Context, c *client.Client, again, check bool) error {
	a.warned.Store(true) // the problems tell how old the answer is
	problems := 0
	read := func(ctx context.Context, opts ...client.Option) (*client.Status, error) {
		return c.Status(ctx, append(opts, client.WithFilter("wait", leaderlessEach))...)
	}
	err := watch(ctx, a, again, read, func(w io.Writer, st *client.Status) error {
		problems = len(st.Problems)
		switch a.output {
		case "json", "yaml", "jsonl":
			return a.encodeLine(w, st)
		case "name":
			return showRows(a, w, nodeSummaryView(a, st), st.Nodes)
		}
		return a.showStatus(w, st, launchObstacle(ctx, c, st))
	})
	if err == nil && check && problems > 0 {
		return fmt.Errorf("the cluster has %s", format.Count(problems, "problem"))
	}
	return err
}

// statusOrHelp answers `paceline` alone: with the status where a node is near,
// else with the help.
func (a *app) statusOrHelp(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		near := *a
		near.timeout = bareTime
		if c, err := near.client(); err == nil {
			defer c.Close()
			if near.clusterStatus(cmd.Context(), c, false, false) == nil {
				_, _ = fmt.Fprintln(a.Err, "\nfor a list of commands: paceline --help")
				return nil
			}
		}
	}
	return nounOnly(cmd, args)
}

// launchObstacle says why a group that lacks instances cannot get them, or "". The cluster reports that as a problem
// only once it has lasted. A read that fails proves nothing.
func launchObstacle(ctx context.Context, c *client.Client, st *client.Status) string {
	if len(st.Problems) > 0 {
		return ""
	}

	asked := 0
	for _, g := range st.Groups {
		if g.Deleting || g.Current >= g.Desired || asked == maxGroupsAskedWhy {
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

// showStatus writes the verdict, the problems, and then what there is.
func (a *app) showStatus(w io.Writer, st *client.Status, obstacle string) error {
	var b strings.Builder
	writeFindings(&b, st, obstacle)
	for _, door := range st.Cluster.Insecure {
		_, _ = printf(&b, "INSECURE: %s\n", door)
	}
	q := st.Cluster.Quorum
	leader := "no leader"
	if st.Cluster.Leader != "" {
		leader = "leader " + st.Cluster.Leader
	}
	voters := fmt.Sprintf("%d of %d voters healthy, can lose %d", q.Healthy, q.Voters, max(0, q.CanLose))
	if st.Cluster.Leader == "" && q.CanLose >= 0 { // dead ones may be counted for some seconds
		voters = fmt.Sprintf("%s, health not yet known", format.Count(q.Voters, "voter"))
	}
	_, _ = printf(&b, "\ncluster    %s, %s\n", leader, voters)
	s := st.Sessions
	_, _ = printf(&b, "sessions   %d sticky (%d orphaned), %d shared\n\n", s.Sticky, s.Orphaned, s.Shared)
	if _, err := io.WriteString(w, b.String()); err != nil {
		return err
	}
	if err := showTable(a, w, nodeSummaryView(a, st), st.Nodes); err != nil {
		return err
	}
	if len(st.Pools) > 0 {
		_, _ = fmt.Fprintln(w)
		if err := showTable(a, w, poolSummaryView, st.Pools); err != nil {
			return err
		}
	}
	if len(st.Groups) > 0 {
		_, _ = fmt.Fprintln(w)
		if err := showTable(a, w, groupSummaryView(a), st.Groups); err != nil {
			return err
		}
	}
	if len(st.Volumes) > 0 {
		_, _ = fmt.Fprintln(w)
		if err := showTable(a, w, volumeSummaryView(a), st.Volumes); err != nil {
			return err
		}
	}
	if len(st.Keyspaces) > 0 {
		_, _ = fmt.Fprintln(w)
		if err := showTable(a, w, keyspaceSummaryView(), st.Keyspaces); err != nil {
			return err
		}
		for _, k := range st.Keyspaces {
			a.showReshard(w, k.Reshard)
		}
	}
	if len(st.Changes) > 0 {
		_, _ = fmt.Fprintln(w)
		if err := showTable(a, w, changeView(a), st.Changes); err != nil {
			return err
		}
	}
	if st.Truncated {
		_, _ = printf(a.Err, "output truncated: the cluster has %s and %s\n", format.Count(st.Totals.Nodes, "node"), format.Count(st.Totals.Groups, "group"))
	}
	return nil
}

// writeFindings writes the verdict, and each problem and warning with its remedy.
func writeFindings(b *strings.Builder, st *client.Status, obstacle string) {
	problems, warnings := len(st.Problems), len(st.Warnings)
	g := starting(st.Groups)

	switch {
	case problems > 0 && warnings > 0:
		_, _ = printf(b, "%s, %s\n\n", format.Count(problems, "problem"), format.Count(warnings, "warning"))
	case problems > 0:
		_, _ = printf(b, "%s\n\n", format.Count(problems, "problem"))
	case obstacle != "":
		_, _ = printf(b, "%s\n", obstacle)
	case warnings > 0:
		_, _ = printf(b, "no problems, %s\n\n", format.Count(warnings, "warning"))
	case g != nil:
		_, _ = printf(b, "no problems; group %s is starting: %d of %d healthy\n", g.Name, g.Healthy, g.Desired)
	case len(st.Unreported) > 0:
		b.WriteString("no problems found\n")
	default:
		b.WriteString("all is well\n")
	}

	write := func(mark string, p client.StatusProblem) {
		since, code := "", ""
		if !p.Since.IsZero() {
			since = " (for " + format.Age(st.At.Sub(p.Since)) + ")"
		}
		if p.Code != "" { // nodes of earlier releases send none
			code = "  code: " + cleanField(p.Code) + "\n"
		}
		_, _ = printf(b, "%s %s%s\n  hint: %s\n%s", mark, p.Message, since, p.Hint, verbatim(code))
	}
	for _, p := range st.Problems {
		write("!", p)
	}
	for _, p := range st.Warnings {
		write("warning:", p)
	}

	if len(st.Unreported) > 0 {
		_, _ = printf(b, "note: traffic through %s is unknown\n", strings.Join(st.Unreported, ", "))
	}
}

func keyspaceSummaryView() view[client.KeyspaceSummary] {
	number := func(title string, of func(*client.KeyspaceSummary) int) column[client.KeyspaceSummary] {
		return column[client.KeyspaceSummary]{title: title, cell: func(k *client.KeyspaceSummary) string { return strconv.Itoa(of(k)) }}
	}

	replicas := func(k *client.KeyspaceSummary) string {
		if k.Owners != "" {
			return "-"
		}
		return strconv.Itoa(k.Replicas)
	}

	return view[client.KeyspaceSummary]{
		name: func(k *client.KeyspaceSummary) string { return k.Name },
		columns: []column[client.KeyspaceSummary]{
			{title: "KEYSPACE", cell: func(k *client.KeyspaceSummary) string { return k.Name }},
			number("SHARDS", func(k *client.KeyspaceSummary) int { return k.Shards }),
			{title: "REPLICAS", cell: replicas},
			number("SETTLED", func(k *client.KeyspaceSummary) int { return k.Settled }),
			number("MOVING", func(k *client.KeyspaceSummary) int { return k.Moving }),
			number("SHORT", func(k *client.KeyspaceSummary) int { return k.Short }),
			number("UNAVAILABLE", func(k *client.KeyspaceSummary) int { return k.Unavailable }),
		},
	}
}

func nodeSummaryView(a *app, st *client.Status) view[client.NodeSummary] {
	return view[client.NodeSummary]{
		name: func(n *client.NodeSummary) string { return n.Name },
		columns: []column[client.NodeSummary]{
			{title: "NODE", cell: func(n *client.NodeSummary) string { return n.Name }},
			{title: "STATE", cell: func(n *client.NodeSummary) string { return stateWithConditions(n, st) }},
			{title: "SINCE", cell: func(n *client.NodeSummary) string { return a.age(n.Since) }},
			{title: "ROLE", cell: func(n *client.NodeSummary) string { return dash(n.Role) }},
			{title: "ZONE", cell: func(n *client.NodeSummary) string { return dash(n.Zone) }},
			{title: "POOL", when: func() bool { return len(st.Pools) > 0 }, cell: func(n *client.NodeSummary) string { return dash(n.Pool) }},
			{title: "VERSION", cell: func(n *client.NodeSummary) string { return dash(n.Version) }},
			{title: "INSTANCES", cell: func(n *client.NodeSummary) string { return strconv.Itoa(n.Instances) }},
			{title: "CPU RESERVED", cell: func(n *client.NodeSummary) string { return plain(n.Used.CPU) + "/" + plain(n.Resources.CPU) }},
			{title: "MEMORY RESERVED", cell: func(n *client.NodeSummary) string {
				return fmt.Sprintf("%d/%dMiB", n.Used.MemoryMiB, n.Resources.MemoryMiB)
			}},
		},
	}
}

// starting is the group that lacks the most instances, or nil if none does.
func starting(groups []client.GroupSummary) *client.GroupSummary {
	var most *client.GroupSummary
	lacks := 0
	for k := range groups {
		if g := &groups[k]; !g.Deleting && g.Desired-g.Healthy > lacks {
			most, lacks = g, g.Desired-g.Healthy
		}
	}
	return most
}

func groupSummaryView(a *app) view[client.GroupSummary] {
	return view[client.GroupSummary]{
		name: func(g *client.GroupSummary) string { return g.Name },
		columns: []column[client.GroupSummary]{
			{title: "GROUP", cell: func(g *client.GroupSummary) string { return g.Name }},
			{title: "TEMPLATE", cell: func(g *client.GroupSummary) string { return fmt.Sprintf("%s v%d", g.Template, g.Version) }},
			{title: "DESIRED", cell: func(g *client.GroupSummary) string { return strconv.Itoa(g.Desired) }},
			{title: "RUNNING", cell: func(g *client.GroupSummary) string { return strconv.Itoa(g.Running) }},
			{title: "HEALTHY", cell: func(g *client.GroupSummary) string { return strconv.Itoa(g.Healthy) }},
			{title: "LIMITS", cell: limitsOf},
			{title: "POLICIES", isList: true, cell: policiesOf},
			{title: "NOW", cell: func(g *client.GroupSummary) string {
				if first, _, more := strings.Cut(g.Explanation, "; "); more && a.output != "wide" {
					return first + " …"
				}
				return g.Explanation
			}},
		},
	}
}

var signOf = map[fsm.Operator]string{fsm.Greater: ">", fsm.Less: "<", fsm.GreaterEqual: "≥", fsm.LessEqual: "≤"}

// policiesOf tells each policy with the last value of its metric, a line for each.
func policiesOf(g *client.GroupSummary) string {
	var lines []string
	for _, p := range g.Policies {
		line := p.Name + ": " + p.Rule
		if sign, isStep := signOf[p.Operator]; isStep {
			line = fmt.Sprintf("%s: %s %s %s", p.Name, p.Metric, sign, plain(p.Threshold))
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
	return listCell(lines)
}

func changeView(a *app) view[client.SizeChange] {
	return view[client.SizeChange]{
		name: func(x *client.SizeChange) string { return x.Group },
		columns: []column[client.SizeChange]{
			{title: "SCALED", cell: func(x *client.SizeChange) string { return a.age(x.At) + " ago" }},
			{title: "GROUP", cell: func(x *client.SizeChange) string { return x.Group }},
			{title: "SIZE", cell: func(x *client.SizeChange) string { return change(x.From, x.To) }},
			{title: "WHY", cell: func(x *client.SizeChange) string { return x.Reason }},
		},
	}
}

// lastChange tells the history of a group's size, apart from how it stands now.
func (a *app) lastChange(x *client.SizeChange) string {
	by := cmp.Or(x.Policy, x.Actor)
	return fmt.Sprintf("%s, %s ago, by %s: %s", change(x.From, x.To), a.age(x.At), dash(by), x.Reason)
}

// groupItemView is [groupView] with what runs.
func groupItemView(a *app) view[client.GroupItem] {
	v := view[client.GroupItem]{name: func(g *client.GroupItem) string { return g.Name }}
	for _, c := range groupView(a).columns {
		cell := func(g *client.GroupItem) string {
			return c.cell(&g.Group) + maintenanceMark(c.title, g.MaintenanceSince)
		}
		v.columns = append(v.columns, column[client.GroupItem]{title: c.title, wide: c.wide, isList: c.isList, cell: cell})
		if c.title == "DESIRED" {
			v.columns = append(v.columns,
				column[client.GroupItem]{title: "RUNNING", cell: func(g *client.GroupItem) string { return strconv.Itoa(g.Status.Running) }},
				column[client.GroupItem]{title: "HEALTHY", cell: func(g *client.GroupItem) string { return strconv.Itoa(g.Status.Healthy) }})
		}
	}
	return v
}
