package fsm

import (
	"cmp"
	"slices"
	"time"
)

// A member that passes its traffic check claims the name of its set. A first claim wins at once, because it looks like a
// promotion, and a frozen primary looks like a steady one. A repeated claim may be a check that flaps, so it waits
// beside a member that serves. The state has no clock, so the member's node ends the wait. ADR 112 has the reasons.
//
//	           first claim, or no other member serves
//	failing ─────────────────────────────────────────────► passing
//	   └─────► waiting ───────────────────────────────────────┘
//	  repeated         its node confirms the claim, or
//	  claim            the other member stops serving

// A claim counts as repeated if the instance's last one ended within claimMemory, and was shorter than steadyClaim. So a
// steady primary that fails one check has its name back at once.
const (
	claimMemory = 10 * time.Minute
	steadyClaim = 30 * time.Second
)

// servingInstance returns the instance to which its traffic check has given the name of a set, or nil.
func (s *State) servingInstance(set SetName) *Instance {
	instances := s.SetInstances(set.Project, set.Name)
	if len(instances) == 0 || instances[0].Traffic != CheckPassing {
		return nil
	}
	return instances[0]
}

// mustClaimWait reports whether an instance that begins to pass its traffic check has to wait for the name of its set.
// Its TrafficSince is still that of its last claim.
func (tx *Tx) mustClaimWait(i *Instance) bool {
	g, exists := tx.Groups.Get(i.Group)
	wasBrief := i.TrafficFailedAt.Before(i.TrafficSince.Add(steadyClaim))
	isRepeated := wasBrief && tx.Meta.Time.Before(i.TrafficFailedAt.Add(claimMemory))
	if !exists || !isRepeated || tx.Level() < LevelStateful {
		return false
	}

	serving := tx.servingInstance(g.setName())
	return serving != nil && !tx.IsOnDownNode(serving)
}

// followSetNames records where an entry has moved the names of sets. The name depends on several rows, so no change of
// a single row shows that.
func (tx *Tx) followSetNames() {
	if tx.reset || tx.Level() < LevelStateful {
		return
	}

	for _, set := range tx.changedSets() {
		old, serving := tx.before.servingInstance(set), tx.servingInstance(set)
		if serving != nil && serving.ClaimWaits {
			tx.edit(&tx.State.Instances, serving, func(i *Instance) { i.ClaimWaits = false })
		}
		tx.recordMove(set, old, serving)
	}
}

// recordMove adds an activity if the name of a set leads to another instance than before. Either may be nil.
func (tx *Tx) recordMove(set SetName, old, serving *Instance) {
	record := func(i *Instance, activity, cause string) {
		tx.record(i.Group, Activity{Type: activity, Count: 1, Instances: []string{i.ID}, Cause: cause})
	}

	switch {
	case old == nil && serving != nil:
		record(serving, ActivityServing, "now serves set "+set.Name)
	case old == nil:
	case serving != nil && serving.ID != old.ID:
		record(serving, ActivityServing, "now serves set "+set.Name+", in place of "+old.Group)
	case len(tx.SetInstances(set.Project, set.Name)) == 0 && tx.Groups.Has(old.Group):
		record(old, ActivityNotServing, "no longer serves set "+set.Name+", and no other member does")
	}
}

// changedSets returns the sets whose name the entry may have moved.
func (tx *Tx) changedSets() (sets []SetName) {
	add := func(g *Group, exists bool) {
		if exists && g.Set != "" && !slices.Contains(sets, g.setName()) {
			sets = append(sets, g.setName())
		}
	}

	hasNodeChanged := false
	for _, c := range tx.changes {
		switch c.Table {
		case TableGroups:
			add(tx.before.Groups.Get(c.Key))
			add(tx.Groups.Get(c.Key))
		case TableInstances:
			if i, isInstance := cmp.Or(c.New(), c.Old()).(*Instance); isInstance {
				add(tx.Groups.Get(i.Group))
			}
		case TableNodes:
			hasNodeChanged = hasNodeChanged || tx.before.isNodeDown(c.Key) != tx.isNodeDown(c.Key)
		}
	}

	if hasNodeChanged {
		for _, g := range tx.Groups.All() {
			add(g, true)
		}
	}
	return sets
}
