package httpapi

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// problemKinds is the order of problems, the worst first. It is never changed.
var problemKinds = []string{
	client.ProblemNoLeader, client.ProblemQuorum, client.ProblemState, client.ProblemNode, client.ProblemKeyspace, client.ProblemGroup,
	client.ProblemQuarantined, client.ProblemOldAnswer,
}

func (v *overview) problem(kind, name string, since time.Time, hint, format string, args ...any) {
	v.out.Problems = append(v.out.Problems, client.StatusProblem{
		Kind: kind, Name: name, Since: since, Hint: hint, Message: fmt.Sprintf(format, args...),
	})
}

// addCluster tells what is wrong with the cluster as a whole, and with the
// answering node.
func (v *overview) addCluster() {
	st := v.out.Cluster
	heard := time.Time{} // when this node last had all that a leader had
	if v.state.Index() > 0 {
		heard = v.now.Add(-v.age)
	}
	switch {
	case st.Leader == "" && v.state.Index() == 0:
		v.problem(client.ProblemNoLeader, "", heard, "start the other nodes, and check this node's --join and --bootstrap-expect",
			"node %s has no leader and no state: it has not joined a cluster yet%s", v.out.Node, because(st.Problem))
	case st.Leader == "" && st.Quorum.CanLose >= 0: // an election takes no second with so many
		v.problem(client.ProblemNoLeader, "", heard, "check again in a few seconds",
			"no leader: nothing can be changed, started or replaced; an election is in progress, or node %s has not yet detected which voters are down", v.out.Node)
	case st.Leader == "":
		v.problem(client.ProblemNoLeader, "", heard, "bring a majority of the voters back; if they are permanently lost: paceline recover --help",
			"no leader: nothing can be changed, started or replaced; %d of %d voters are reachable from node %s", st.Quorum.Healthy, st.Quorum.Voters, v.out.Node)
	case st.Quorum.Voters > 1 && st.Quorum.CanLose <= 0:
		v.problem(client.ProblemQuorum, "", v.lastLoss(), "bring the missing voters back, or add nodes: three voters tolerate one failure, five tolerate two",
			"losing one more voter would block all changes: %d of %d are healthy", st.Quorum.Healthy, st.Quorum.Voters)
	}
	if st.Leader != "" && st.Problem != "" {
		v.problem(client.ProblemState, v.out.Node, time.Time{}, "check the log of node "+v.out.Node, "node %s: %s", v.out.Node, st.Problem)
	}
	if v.age >= oldAnswer && v.state.Index() > 0 {
		v.problem(client.ProblemOldAnswer, v.out.Node, heard, "query another node with --endpoint",
			"the data from node %s is stale: it has not heard from a leader", v.out.Node)
	}
}

// lastLoss is when the last voter was lost; zero when none is, or nobody knows.
func (v *overview) lastLoss() time.Time {
	last := time.Time{}
	for _, n := range v.nodes {
		if n.Role == "voter" && n.State != string(fsm.NodeStateReady) && n.State != string(fsm.NodeStateDraining) && n.Since.After(last) {
			last = n.Since
		}
	}
	return last
}

func (v *overview) nodeProblem(n client.NodeSummary) {
	hint := fmt.Sprintf("restart it; if it is permanently gone: paceline node remove %s", n.Name)
	if n.State == client.NodeUnreachable {
		v.problem(client.ProblemNode, n.Name, n.Since, hint, "node %s is unreachable; %s on it", n.Name, areOn(n.Instances))
		return
	}
	reason := ""
	if row, ok := v.state.Nodes.Get(n.Name); ok {
		reason = because(row.Reason)
	}
	v.problem(client.ProblemNode, n.Name, n.Since, hint, "node %s is down%s", n.Name, reason)
}

// keyspaceProblems tells which shards nobody serves. A new keyspace has a moment to find places.
func (v *overview) keyspaceProblems() {
	for name, k := range v.state.Keyspaces.All() {
		st := statusOfKeyspace(v.state, k)
		if lost := st.Leaderless + st.Unowned; lost > 0 && v.now.Sub(k.CreatedAt) > newKeyspace {
			v.problem(client.ProblemKeyspace, name, time.Time{}, fmt.Sprintf("see: paceline keyspace status %s", name), "keyspace %s has %s not being served", name, count(lost, "shard"))
		}
	}
}

// newKeyspace is how long a keyspace counts as new.
const newKeyspace = 10 * time.Second

// placeProblem tells when no node takes instances because the last ones are drained.
func (v *overview) placeProblem() {
	var last client.NodeSummary
	for _, n := range v.out.Nodes {
		switch {
		case n.State == string(fsm.NodeStateReady):
			return
		case n.State == string(fsm.NodeStateDraining) && !n.Since.Before(last.Since):
			last = n
		}
	}
	if last.Name != "" {
		v.problem(client.ProblemNode, last.Name, last.Since, "paceline node undrain "+last.Name,
			"no node accepts instances: all reachable nodes are drained, most recently %s", last.Name)
	}
}

func areOn(instances int) string {
	if instances == 1 {
		return "1 instance is"
	}
	return fmt.Sprintf("%d instances are", instances)
}

// groupProblem reports whether a group has had too few healthy instances for
// longer than a launch takes, or whether none has ever worked, and tells why.
func (v *overview) groupProblem(g *fsm.Group, t *groupTally, row *client.GroupSummary) bool {
	if g.Deleting || t.Healthy >= g.Desired {
		return false
	}
	since, failure := shortage(g, t.instances, v.now)
	usual := usualLaunch
	if tpl := v.template(g.Template, g.Version); tpl != nil && failure == "" {
		usual = max(usual, g.Check(tpl).Grace.Std())
	}
	worked := func(i *fsm.Instance) bool {
		return i.Health == fsm.Healthy || !i.StableAt.IsZero() && !i.StableAt.After(v.now)
	}
	if v.now.Sub(since) < usual && (failure == "" || slices.ContainsFunc(t.instances, worked)) {
		return false
	}
	if v.explained++; v.explain != nil && v.out.Cluster.Leader != "" && v.explained <= maxExplained {
		row.Explanation = cmp.Or(v.explain(g.Name), row.Explanation)
	}
	failure = cmp.Or(failure, sickness(t.instances))
	hint := fmt.Sprintf("see what it is waiting for: paceline group status %s", g.Name)
	if failure != "" {
		hint = fmt.Sprintf("check its logs: paceline logs %s", g.Name)
	}
	v.problem(client.ProblemGroup, g.Name, since, hint,
		"group %s has %d of %d instances healthy: %s", g.Name, t.Healthy, g.Desired, cmp.Or(failure, row.Explanation))
	return true
}

// shortage says since when a group has fewer healthy instances than it wants,
// and how the newest of them has failed since; "" when none has. Both are read
// off the rows, so that every node says the same:
//
//	whole ──an instance fails, is lost or gets unhealthy──► short ──one is healthy for 30 s──► whole
//	  └─────────────the size is set───────────────────────► short
func shortage(g *fsm.Group, instances []*fsm.Instance, now time.Time) (since time.Time, failure string) {
	sized := latest(g.CreatedAt, g.LastScaledAt)
	whole := sized
	for _, i := range instances {
		if !i.StableAt.After(now) {
			whole = latest(whole, i.StableAt)
		}
	}
	last := time.Time{}
	begun := func(at time.Time) {
		if since.IsZero() || at.Before(since) {
			since = at
		}
	}
	for _, i := range instances {
		switch {
		case i.State == fsm.Failed || i.State == fsm.Lost:
			if !i.Since.After(whole) {
				continue
			}
			begun(i.Since)
			if !i.Since.Before(last) {
				last, failure = i.Since, cmp.Or(i.Reason, "an instance is "+string(i.State))
			}
		case i.State.Active() && i.Health != fsm.Healthy:
			begun(latest(i.LaunchedAt, i.HealthSince))
		}
	}
	if since.IsZero() {
		since = sized
	}
	return since, failure
}

// sickness is why the newest of the instances that run and are not healthy is not.
func sickness(instances []*fsm.Instance) (reason string) {
	for _, i := range instances {
		if i.State == fsm.Running && i.Health != fsm.Healthy {
			reason = cmp.Or(i.Reason, reason)
		}
	}
	return reason
}

func latest(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// addQuarantine tells of commands that were left out lately: they are a bug of
// ours, and their rows stay.
func (v *overview) addQuarantine() {
	for _, q := range v.state.Quarantine.All() {
		if v.now.Sub(q.At) < quarantineTold {
			v.problem(client.ProblemQuarantined, q.Command, q.At, "this is a bug; please report it with a node's log",
				"command %s in entry %d panicked and was skipped: %s", q.Command, q.Index, q.Panic)
		}
	}
}
