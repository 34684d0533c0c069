package keystate

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// After an outage, an instance gets no shards for a while. See ADR 128.
const (
	// firstHold is that time after one outage. It doubles with each repetition, at most maxDoublings times.
	firstHold    = 30 * time.Second
	maxDoublings = 3
)

// HoldEnd returns when an instance gets shards again after an outage that has ended.
func HoldEnd(o *fsm.Outage) time.Time {
	return o.EndedAt.Add(firstHold << min(o.Count-1, maxDoublings))
}

// ExplainOutages says which running instances of a group have no keys because of an outage, and for how long. It returns
// "" if there are none.
func ExplainOutages(s *fsm.State, group string, now time.Time) string {
	var unreachable, held []*fsm.Instance
	var end time.Time
	for _, i := range idleAfterOutages(s, group) {
		switch {
		case i.Outage.IsOngoing():
			unreachable = append(unreachable, i)
		case now.Before(HoldEnd(i.Outage)):
			held = append(held, i)
			if HoldEnd(i.Outage).After(end) {
				end = HoldEnd(i.Outage)
			}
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

// idleAfterOutages returns the running instances that have had an outage, and neither own a shard nor are about to.
func idleAfterOutages(s *fsm.State, group string) (idle []*fsm.Instance) {
	owners, _, isDurable := s.DurableKeyspaces(group)
	if !isDurable {
		return nil
	}

	hasShard := map[string]bool{}
	for _, shard := range s.ShardsOf(owners.Name) {
		hasShard[shard.Owner] = true
		hasShard[shard.Next] = true
	}
	for id, i := range s.InstancesOf(group) {
		if i.Outage != nil && i.State == fsm.Running && !s.IsOnDownNode(i) && !hasShard[id] {
			idle = append(idle, i)
		}
	}
	return idle
}

func nodesOf(instances []*fsm.Instance) string {
	nodes := map[string]bool{}
	for _, i := range instances {
		nodes[i.Node] = true
	}
	return format.Noun(len(nodes), "node") + " " + strings.Join(slices.Sorted(maps.Keys(nodes)), ", ")
}
