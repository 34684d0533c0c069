package fsm

import (
	"cmp"
	"slices"
	"time"
)

// An instance that is far slower than its peers is avoided: it gets no new sticky sessions or shards, and keeps its own.
// Only [Instance.AvoidedUntil] is stored, so an avoidance ends without a write.
//
//	gets new work ──► avoided, for AvoidFor or until the leader ends it ──► tried, for at least TryFor ──► gets new work
const (
	// AvoidFor is how long an instance is avoided.
	AvoidFor = 3 * time.Minute
	// TryFor is how long it then gets new work before it can be avoided again.
	TryFor = time.Minute
)

// MaxAvoided returns how many of n instances or nodes may be avoided.
func MaxAvoided(n int) int { return n / 3 }

// IsAvoided reports whether the instance is marked as avoided at a time. [State.Avoidances] has the marks that count.
func (i *Instance) IsAvoided(now time.Time) bool { return now.Before(i.AvoidedUntil) }

// CanBeAvoided reports whether the instance gets traffic, and has been tried since it was last avoided.
func (i *Instance) CanBeAvoided(now time.Time) bool {
	return i.GetsTraffic() && !now.Before(i.AvoidedUntil.Add(TryFor))
}

// Avoidances returns [Instance.AvoidedUntil] by instance ID, for at most a third of a group's instances that get traffic.
// The latest marks count, so the limit holds at once when instances are lost. A time may be in the past.
func (s *State) Avoidances(group string) map[string]time.Time {
	var marked []*Instance
	serving := 0
	for _, i := range s.InstancesOf(group) {
		if !i.GetsTraffic() {
			continue
		}

		serving++
		if !i.AvoidedUntil.IsZero() {
			marked = append(marked, i)
		}
	}
	if len(marked) == 0 {
		return nil
	}

	slices.SortFunc(marked, func(a, b *Instance) int {
		return cmp.Or(b.AvoidedUntil.Compare(a.AvoidedUntil), cmp.Compare(a.ID, b.ID))
	})
	until := map[string]time.Time{}
	for _, i := range marked[:min(len(marked), MaxAvoided(serving))] {
		until[i.ID] = i.AvoidedUntil
	}
	return until
}

// AvoidInstances begins and ends the avoidance of instances, by their IDs. It skips those to which that does not apply.
type AvoidInstances struct {
	Term  uint64   `json:"term"`
	Begin []string `json:"begin,omitempty"`
	End   []string `json:"end,omitempty"`
	// Cause is why the avoidances of End end early.
	Cause string `json:"cause,omitempty"`
}

// Name implements [Command].
func (AvoidInstances) Name() string { return "AvoidInstances" }

// Apply implements [Command].
func (c AvoidInstances) Apply(tx *Tx) (any, error) {
	if err := tx.fence("cluster", "", c.Term); err != nil {
		return nil, err
	}

	now := tx.Meta.Time
	for _, id := range c.End {
		if i, exists := tx.Instances.Get(id); exists && i.IsAvoided(now) {
			tx.recordAvoidance(i, ActivityNotAvoided, "gets new sticky sessions and shards again: "+c.Cause)
			tx.edit(&tx.State.Instances, i, func(i *Instance) { i.AvoidedUntil = now })
		}
	}

	for _, id := range c.Begin {
		i, exists := tx.Instances.Get(id)
		if !exists || !i.CanBeAvoided(now) {
			continue
		}

		if !tx.isStillSlow(i) {
			tx.recordAvoidance(i, ActivityAvoided, "is far slower than its peers; it gets no new sticky sessions or shards, but is tried again every few minutes")
		}
		tx.edit(&tx.State.Instances, i, func(i *Instance) { i.AvoidedUntil = now.Add(AvoidFor) })
	}
	return nil, nil
}

// isStillSlow reports whether an instance's last avoidance has just expired, and the history says that it is avoided.
// To record each repetition would push everything else out of the history within hours.
func (tx *Tx) isStillSlow(i *Instance) bool {
	if tx.Meta.Time.Sub(i.AvoidedUntil) > AvoidFor {
		return false
	}

	for _, a := range tx.Activities.Backward(i.Group + "/") {
		if (a.Type == ActivityAvoided || a.Type == ActivityNotAvoided) && slices.Contains(a.Instances, i.ID) {
			return a.Type == ActivityAvoided
		}
	}
	return false
}

// recordAvoidance records an activity. predicate continues a sentence about the instance.
func (tx *Tx) recordAvoidance(i *Instance, activity, predicate string) {
	cause := "instance " + i.ID + " on node " + i.Node + " " + predicate
	tx.record(i.Group, Activity{Type: activity, Count: 1, Instances: []string{i.ID}, Cause: cause})
}
