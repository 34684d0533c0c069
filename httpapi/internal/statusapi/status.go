package statusapi

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"sort"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/internal/groupapi"
	"github.com/pacelinehq/paceline/httpapi/internal/instanceapi"
	"github.com/pacelinehq/paceline/httpapi/internal/limits"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
	"github.com/pacelinehq/paceline/routing/siteurl"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// Routes returns the route of the status.
func (h *Handlers) Routes() []*api.Route {
	return []*api.Route{{
		ID: "get-status", Method: http.MethodGet, Path: "/v1/status", Tag: "cluster", Summary: "Get an overview of the cluster and its problems",
		Access: api.Viewer, Early: true, Read: true, Answer: client.Status{}, Handle: h.getStatus,
	}}
}

func (h *Handlers) getStatus(c *api.Call) error {
	s, cluster, err := h.deps.ClusterStatus(c)
	if err != nil {
		return err
	}

	evidence := h.deps.Evidence(c.Ctx)
	in := inputOf(c, s, cluster, evidence)
	result := diagnosis.Diagnose(in)

	v := &overview{
		// Without a leader since its start, a node's clock goes on from the newest entry.
		state: s, now: api.Latest(c.Cluster().Now(), s.Time().Add(c.Stale)), age: c.Stale, diagnosis: result, unreached: evidence.Unreached,
		groups: map[string]*groupTally{}, nodes: map[string]*client.NodeSummary{},
	}
	st := v.status(c.Node(), cluster)
	st.Gaps = diagnosis.Gaps(in)

	reshards := h.deps.RunningReshards(c.Ctx, s)
	for n, k := range st.Keyspaces {
		st.Keyspaces[n].Reshard = reshards[k.Name]
	}
	return c.JSON(http.StatusOK, st)
}

// overview makes a [client.Status] of one state, its diagnosis, and what the node knows of
// the cluster's members. Each section is one method. It is used once.
type overview struct {
	state *fsm.State
	now   time.Time
	// age is how old the state is.
	age       time.Duration
	diagnosis diagnosis.Result
	unreached map[string]bool // see [diagnosis.Evidence]

	out    client.Status
	groups map[string]*groupTally
	nodes  map[string]*client.NodeSummary
}

// groupTally counts the instances of one group.
type groupTally struct {
	client.GroupCounts
	// outOfReach instances are on nodes that do not respond.
	outOfReach int
}

// status calls one method for each section.
func (v *overview) status(node string, cluster client.ClusterStatus) client.Status {
	v.out = client.Status{Node: node, At: v.now, AgeMs: v.age.Milliseconds(), Cluster: cluster, Unreported: v.diagnosis.Unreported}
	v.out.Problems = append([]client.StatusProblem{}, v.firstRows(v.diagnosis.Problems)...)
	v.out.Warnings = v.firstRows(v.diagnosis.Warnings)

	v.addNodes()
	v.addGroups()
	v.addKeyspaces()
	v.addPools()
	v.addVolumes()
	v.addSessions()
	v.out.Changes = v.changes(limits.RecentChanges)
	return v.out
}

// troubledFirst moves the rows with a problem or a warning of a kind to the front, and keeps as many
// rows as a status has at most.
func (v *overview) troubledFirst[T any](kind string, rows []T, name func(T) string) []T {
	rank := map[string]int{}
	for _, p := range v.diagnosis.Warnings {
		if p.Kind == kind {
			rank[p.Name] = -1
		}
	}
	for _, p := range v.diagnosis.Problems {
		if p.Kind == kind || (kind == client.ProblemNode && p.Kind == client.ProblemState) {
			rank[p.Name] = -2
		}
	}

	// slices.SortStableFunc would add a copy of the algorithm to the binary for each type of row.
	sort.SliceStable(rows, func(i, j int) bool {
		a, b := name(rows[i]), name(rows[j])
		return cmp.Or(cmp.Compare(rank[a], rank[b]), cmp.Compare(a, b)) < 0
	})
	return v.firstRows(rows)
}

func (v *overview) addKeyspaces() {
	v.out.Totals.Keyspaces = len(v.diagnosis.Keyspaces)
	v.out.Keyspaces = v.troubledFirst(client.ProblemKeyspace, v.diagnosis.Keyspaces, func(k client.KeyspaceSummary) string { return k.Name })

	v.out.ShardsByNode = map[string]map[string]int{}
	for _, k := range v.out.Keyspaces {
		v.out.ShardsByNode[k.Name] = v.diagnosis.ShardsByNode[k.Name]
	}
}

// addNodes lists the nodes and counts the instances of each node and group.
func (v *overview) addNodes() {
	for name, n := range v.state.Nodes.All() {
		v.nodes[name] = &client.NodeSummary{
			Name: name, State: string(n.State), Drained: n.Drained(), Since: n.Since, Zone: n.Zone, Version: n.Version, API: n.API, Resources: n.Resources,
		}
	}
	for _, m := range v.out.Cluster.Members {
		n, ok := v.nodes[m.Name]
		if !ok {
			n = &client.NodeSummary{Name: m.Name, State: client.NodeJoining, Zone: m.Zone, API: m.API}
			v.nodes[m.Name] = n
		}
		if n.Role = m.Role; m.Name == v.out.Cluster.Leader {
			n.Role = "leader"
		}

		since, isUnreachable := diagnosis.Unreachable(m, v.now)
		if isUnreachable && n.State != string(fsm.NodeStateDown) {
			n.State, n.Since = client.NodeUnreachable, since
		}
	}
	for _, w := range slices.Concat(v.diagnosis.Problems, v.diagnosis.Warnings) {
		if w.Code == "node_unreachable" || w.Code == "node_not_member" { // the latter as for a node that was lost before a recovery
			v.nodes[w.Name].State, v.nodes[w.Name].Since = client.NodeUnreachable, w.Since
		}
	}
	v.addMachines()
	for _, i := range v.state.Instances.All() {
		v.addInstance(i)
	}
	reserved := instanceapi.NewReservations(v.state).ByNode()
	for _, n := range v.nodes {
		n.Used = reserved[n.Name]
		v.out.Nodes = append(v.out.Nodes, *n)
	}
	v.out.Totals.Nodes = len(v.out.Nodes)
	v.out.Nodes = v.troubledFirst(client.ProblemNode, v.out.Nodes, func(n client.NodeSummary) string { return n.Name })
}

func (v *overview) addInstance(i *fsm.Instance) {
	t := v.groups[i.Group]
	if t == nil {
		t = &groupTally{}
		v.groups[i.Group] = t
	}
	if v.unreached[i.ID] {
		i = diagnosis.WithUnknownHealth(i)
	}
	groupapi.CountInstance(&t.GroupCounts, v.state, i)
	if i.State.Terminal() {
		return
	}
	v.out.Totals.Instances++
	n := v.nodes[i.Node]
	if n == nil {
		return
	}
	n.Instances++
	if n.State == client.NodeUnreachable {
		t.outOfReach++
	}
}

// addGroups lists the groups, those with problems first.
func (v *overview) addGroups() {
	sites := v.sites()
	v.out.Groups = []client.GroupSummary{}
	for name, g := range v.state.Groups.All() {
		t := v.groups[name]
		if t == nil {
			t = &groupTally{}
		}
		t.Completed = v.state.Completions(g)
		row := client.GroupSummary{
			Name: name, Template: g.Template, Version: g.Version, Desired: g.Desired, MinSize: g.MinSize, MaxSize: g.MaxSize,
			EveryNode: g.EveryNode, Deleting: g.Deleting, GroupCounts: t.GroupCounts, Explanation: v.explainGroup(g, t),
			Set: g.Set, ServesSet: servesSet(v.state, g), URL: sites.Of(g.Service),
		}
		v.out.Groups = append(v.out.Groups, row)
	}
	v.out.Totals.Groups = len(v.out.Groups)
	v.out.Groups = v.troubledFirst(client.ProblemGroup, v.out.Groups, func(g client.GroupSummary) string { return g.Name })
	for k := range v.out.Groups {
		v.out.Groups[k].Policies = v.policies(v.out.Groups[k].Name)
	}
}

// sites returns what the URLs of services depend on. It leaves out the nodes that addNodes has found unreachable.
func (v *overview) sites() (sites siteurl.Cluster) {
	for name, n := range v.state.Nodes.All() {
		if v.nodes[name].State != client.NodeUnreachable {
			sites.Nodes = append(sites.Nodes, *n)
		}
	}

	sites.HasCertificate = func(host string) bool {
		c, has := v.state.Certificates.Get(host)
		return has && c.Current != nil
	}
	return sites
}

// servesSet reports whether a group is a member to which the name of its set leads.
func servesSet(s *fsm.State, g *fsm.Group) bool {
	return slices.ContainsFunc(s.SetInstances(g.Project, g.Set), func(i *fsm.Instance) bool { return i.Group == g.Name })
}

// explainGroup describes how a group stands. What it waits for is said of those with
// problems only: finding out takes a plan.
func (v *overview) explainGroup(g *fsm.Group, t *groupTally) string {
	planned := v.diagnosis.Explanations[g.Name]
	if planned != "" {
		return planned
	}

	text := fmt.Sprintf("%d desired, %d healthy", g.Desired, t.Healthy)
	switch {
	case v.state.HasCompleted(g) && t.Current == 0:
		text = "completed"
	case t.Completed > 0:
		text += fmt.Sprintf(", %d completed", t.Completed)
	}
	if g.Deleting {
		text = fmt.Sprintf("being deleted, %d left", t.Current)
	} else if r := v.state.LastRollout(g.Name); r != nil && !r.From.IsZero() && !r.State.Terminal() {
		text += ", rollout in progress"
	}
	if ids := diagnosis.HoldingUp(v.state, g, v.now); len(ids) > 0 {
		text += ", waiting for " + diagnosis.DescribeHoldingUp(ids)
	}
	text += watchNote(v.state, g.Name)
	if t.outOfReach > 0 {
		text += fmt.Sprintf("; %s on unreachable nodes", format.Count(t.outOfReach, "instance"))
	}
	if t.OnDownNodes > 0 {
		text += fmt.Sprintf("; %s on a node that is down", format.Count(t.OnDownNodes, "instance"))
	}

	if v.state.Maintenances.Has(g.Name) {
		text += ", in maintenance"
	}

	b := v.state.BasisOf(g)
	if len(b.Policies) > 0 && b.Suspension("", v.now) != nil {
		text += ", autoscaling is suspended"
	}
	return text
}

func (v *overview) policies(group string) []client.PolicySummary {
	list := []client.PolicySummary{}
	g, _ := v.state.Groups.Get(group)
	b := v.state.BasisOf(g)
	for _, p := range b.Policies {
		row := client.PolicySummary{
			Name: p.Name, Rule: policy.Rule(p), Mode: p.ModeInForce(),
			Metric: p.Metric, Operator: p.Operator, Threshold: p.Threshold, Direction: p.Direction, Enabled: p.On(),
		}
		if r, ok := b.Memory.Last.Reading(p.Metric); ok {
			row.Value, row.At = &r.Value, b.Memory.Last.At
		}
		list = append(list, row)
	}
	return list
}

func (v *overview) addSessions() {
	var sticky []client.StickyGroupSummary
	for name, g := range v.state.Groups.All() {
		stats := v.state.SessionStats(name)
		v.out.Sessions.Sticky += stats.Sessions
		v.out.Sessions.Orphaned += stats.Orphaned

		if g.Service != nil && g.Service.Stickiness.Strategy == fsm.StickyTable {
			sticky = append(sticky, client.StickyGroupSummary{
				Name: name, Sessions: stats.Sessions, Orphaned: stats.Orphaned, ByNode: v.sessionsByNode(stats), Moved: stats.Moved,
			})
		}
	}

	v.out.Sessions.Shared = v.state.Sessions.Data.Len()
	v.out.StickyGroups = v.troubledFirst(client.ProblemGroup, sticky, func(g client.StickyGroupSummary) string { return g.Name })
}

func (v *overview) sessionsByNode(stats affinity.SessionStats) map[string]int {
	counts := map[string]int{}
	for _, slot := range stats.Slots {
		i, has := v.state.Instances.Get(slot.Instance)
		if has && slot.Lives {
			counts[i.Node] += slot.Sessions
		}
	}
	return counts
}

// firstRows keeps as many rows as a status has at most.
func (v *overview) firstRows[T any](rows []T) []T {
	if len(rows) <= limits.MaxStatusRows {
		return rows
	}
	v.out.Truncated = true
	return rows[:limits.MaxStatusRows]
}

// changes are the autoscaler's last changes of size, the newest first.
func (v *overview) changes(limit int) []client.SizeChange {
	var groups []*fsm.Group
	for _, g := range v.state.Groups.All() {
		if !g.LastScaledAt.IsZero() {
			groups = append(groups, g)
		}
	}
	slices.SortFunc(groups, func(a, b *fsm.Group) int { return b.LastScaledAt.Compare(a.LastScaledAt) })
	list := []client.SizeChange{}
	for _, g := range groups {
		if len(list) == limit && !g.LastScaledAt.After(list[limit-1].At) {
			break // neither this group nor those after it have a newer one
		}
		list = append(list, groupapi.SizeChanges(v.state, g, limit, func(x *client.SizeChange) bool {
			return x.Policy != "" || x.At.Equal(g.WokenAt)
		})...)
		slices.SortStableFunc(list, func(a, b client.SizeChange) int { return b.At.Compare(a.At) })
		list = list[:min(limit, len(list))]
	}
	return list
}

// watchNote is what a group's line in the status adds about its watch.
func watchNote(s *fsm.State, group string) string {
	r := s.LastRollout(group)
	switch {
	case r == nil || !r.Watch.State.Active():
		return ""
	case r.Watch.State == fsm.WatchComparing:
		return ", comparing with " + r.FromName()
	}
	return ", watching the last rollout"
}
