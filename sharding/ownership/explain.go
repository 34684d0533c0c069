package ownership

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// reportedElsewhere has the reasons that [Explain] leaves out, because an instance's state, its checks or its rollout show
// them. Outages have their own wording. Every other reason is printed as it is.
var reportedElsewhere = []Reason{NotRunning, OutOfService, Unhealthy, Rollout, Cold, Unreachable, RecentOutage}

// ExplainGroup is [Explain] for all keyspaces that a group owns.
func ExplainGroup(s *fsm.State, group string, now time.Time) string {
	var clauses []string
	for _, k := range s.Keyspaces.All() {
		if k.Owners != group {
			continue
		}
		for _, clause := range explain(s, k, now) {
			if !slices.Contains(clauses, clause) {
				clauses = append(clauses, clause)
			}
		}
	}
	return strings.Join(clauses, "; ")
}

// Explain says which instances get no shards of a keyspace, and why. It returns "" if there is nothing to add to their states.
func Explain(s *fsm.State, k *fsm.Keyspace, now time.Time) string {
	if !k.HasOwners() {
		return ""
	}
	return strings.Join(explain(s, k, now), "; ")
}

func explain(s *fsm.State, k *fsm.Keyspace, now time.Time) []string {
	d := Decide(Facts{State: s, Keyspace: k, Now: now})
	byReason := map[Reason][]Standing{}
	for _, st := range d.Standings {
		if st.Reason != "" && !slices.Contains(reportedElsewhere, st.Reason) {
			byReason[st.Reason] = append(byReason[st.Reason], st)
		}
	}

	clauses := d.explainOutages(s, now)
	for _, reason := range slices.Sorted(maps.Keys(byReason)) {
		refused := byReason[reason]
		clauses = append(clauses, fmt.Sprintf("no new shards for %s on %s: %s", format.Count(len(refused), "instance"), nodesOf(refused), reason))
	}
	return clauses
}

// explainOutages says which running instances have no durable keys because of an outage, and for how long.
func (d *Decision) explainOutages(s *fsm.State, now time.Time) (clauses []string) {
	var unreachable, held []Standing
	var end time.Time
	for _, st := range d.idle(s) {
		switch {
		case st.Reason == Unreachable:
			unreachable = append(unreachable, st)
		case !st.HoldEnd.IsZero():
			held = append(held, st)
			end = latest(end, st.HoldEnd)
		}
	}

	if len(unreachable) > 0 {
		clauses = append(clauses, fmt.Sprintf("%s without durable keys while the leader cannot reach %s",
			format.Count(len(unreachable), "instance"), nodesOf(unreachable)))
	}
	if len(held) > 0 {
		left := (end.Sub(now) + time.Second - 1).Truncate(time.Second)
		clauses = append(clauses, fmt.Sprintf("%s without durable keys for another %s, because the leader could not reach %s",
			format.Count(len(held), "instance"), left, nodesOf(held)))
	}
	return clauses
}

// idle returns the instances that run on a node that is not down, and neither own a shard nor are about to get one.
func (d *Decision) idle(s *fsm.State) (idle []Standing) {
	isNext := map[string]bool{}
	for _, shard := range d.shards {
		isNext[shard.Next] = true
	}

	for _, st := range d.Standings {
		if st.State == fsm.Running && !s.IsOnDownNode(st.Instance) && len(st.Shards) == 0 && !isNext[st.ID] {
			idle = append(idle, st)
		}
	}
	return idle
}

func nodesOf(standings []Standing) string {
	nodes := map[string]bool{}
	for _, st := range standings {
		nodes[st.Node] = true
	}
	return format.Noun(len(nodes), "node") + " " + strings.Join(slices.Sorted(maps.Keys(nodes)), ", ")
}
