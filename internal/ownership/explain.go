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

// ExplainOutages says which running instances of a group have no durable keys because of an outage, and for how long. It
// returns "" if there are none.
func ExplainOutages(s *fsm.State, group string, now time.Time) string {
	k, _, isDurable := s.DurableKeyspaces(group)
	if !isDurable {
		return ""
	}

	var unreachable, held []Standing
	var end time.Time
	for _, st := range Decide(Facts{State: s, Keyspace: k, Now: now}).idle(s) {
		switch {
		case st.Reason == Unreachable:
			unreachable = append(unreachable, st)
		case !st.HoldEnd.IsZero():
			held = append(held, st)
			end = latest(end, st.HoldEnd)
		}
	}

	var clauses []string
	if len(unreachable) > 0 {
		clauses = append(clauses, fmt.Sprintf("%s without durable keys while the leader cannot reach %s",
			format.Count(len(unreachable), "instance"), nodesOf(unreachable)))
	}
	if len(held) > 0 {
		left := (end.Sub(now) + time.Second - 1).Truncate(time.Second)
		clauses = append(clauses, fmt.Sprintf("%s without durable keys for another %s, because the leader could not reach %s",
			format.Count(len(held), "instance"), left, nodesOf(held)))
	}
	return strings.Join(clauses, "; ")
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
