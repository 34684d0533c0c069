// Package slow decides which slow instances get no new sticky sessions or shards, and which nodes are the last choice for
// instances. It is pure. Its only output is [fsm.Instance.AvoidedUntil], so slowness never stops or replaces anything.
package slow

import (
	"cmp"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/internal/instance"
)

// overloadCountsFor is the least time for which an evaluation that has found an overload counts.
const overloadCountsFor = time.Minute

// Facts are the input of [Decide] for one group.
type Facts struct {
	State *fsm.State
	Now   time.Time
	Group string
	// Slow has the IDs of the instances that are far slower than their peers, the slowest first. If the group has a queue, the
	// diagnosis names them only while that queue is their own.
	Slow []string
	// RequestsWait is set if the status reports a queue. A group without policies has no other sign of an overload.
	RequestsWait bool
}

// Decide returns the command that begins or ends avoidances in a group, without its term, and whether there is any.
func Decide(f Facts) (c fsm.AvoidInstances, isNeeded bool) {
	var usable, marked instance.List
	for _, i := range f.State.InstancesOf(f.Group) {
		if i.GetsTraffic() && !f.State.IsOnDownNode(i) && !i.Outage.IsOngoing() {
			usable = append(usable, i)
		}
		// An instance keeps its part of the limit while it is tried, so that several slow ones do not take turns.
		if f.Now.Before(i.AvoidedUntil.Add(fsm.TryFor)) {
			marked = append(marked, i)
		}
	}

	limit, cause := fsm.MaxAvoided(len(usable)), "too few other instances are left"
	if f.needsAllInstances() {
		limit, cause = 0, "the group is overloaded"
	}

	slices.SortStableFunc(marked, func(a, b *fsm.Instance) int { return b.AvoidedUntil.Compare(a.AvoidedUntil) })
	for _, i := range marked[min(limit, len(marked)):] {
		if i.IsAvoided(f.Now) {
			c.End, c.Cause = append(c.End, i.ID), cause
		}
	}

	for _, id := range f.Slow {
		isEligible := usable.Any(func(i *fsm.Instance) bool { return i.ID == id && i.CanBeAvoided(f.Now) })
		if isEligible && len(marked)+len(c.Begin) < limit {
			c.Begin = append(c.Begin, id)
		}
	}
	return c, len(c.Begin)+len(c.End) > 0
}

// needsAllInstances reports whether the group has an overload that its slow instances do not explain, or a trial scale-out.
// An avoided instance keeps its shards, so the trial's instances could not relieve it, and would look useless.
func (f Facts) needsAllInstances() bool {
	isUnexplained := len(f.Slow) == 0
	if !IsOverloaded(f.State, f.Group, f.Now) {
		return f.RequestsWait && isUnexplained
	}

	m, _ := f.State.Memories.Get(f.Group)
	return isUnexplained || m.Last.Overload.State == fsm.OverloadTrial
}

// IsOverloaded reports whether the autoscaler has lately found a group overloaded.
func IsOverloaded(s *fsm.State, group string, now time.Time) bool {
	m, exists := s.Memories.Get(group)
	return exists && m.Last.RecentOverload(now, overloadCountsFor).State != ""
}

// Nodes returns until when nodes have avoided instances of two groups, by name, for at most a third of the ready nodes.
// A time may be in the past. marked has the instances whose [fsm.Instance.AvoidedUntil] is set.
func Nodes(s *fsm.State, marked instance.List) map[string]time.Time {
	if len(marked) < 2 {
		return nil
	}

	ready := map[string]bool{}
	for name, n := range s.Nodes.All() {
		if n.State == fsm.NodeStateReady {
			ready[name] = true
		}
	}

	// With the latest marks first, the first mark of a node's second group says until when it has two.
	marked = slices.Clone(marked)
	slices.SortFunc(marked, func(a, b *fsm.Instance) int {
		return cmp.Or(b.AvoidedUntil.Compare(a.AvoidedUntil), cmp.Compare(a.Node, b.Node))
	})
	firstGroup, until := map[string]string{}, map[string]time.Time{}
	for _, i := range marked {
		switch {
		case !ready[i.Node] || len(until) == fsm.MaxAvoided(len(ready)):
		case firstGroup[i.Node] == "":
			firstGroup[i.Node] = i.Group
		case firstGroup[i.Node] != i.Group && until[i.Node].IsZero():
			until[i.Node] = i.AvoidedUntil
		}
	}
	return until
}
