package fsm

import "fmt"

// baseSize returns the [Rollout.BaseSize] of a rollout or rollback that begins now, in the place of
// unfinished, which may be nil. It is 0 below [LevelOperations].
func (tx *Tx) baseSize(group string, unfinished *Rollout) int {
	if tx.Level() < LevelOperations {
		return 0
	}

	var active, living int
	for _, i := range tx.InstancesOf(group) {
		if i.State.Active() && i.ControlOf == 0 {
			active++
		}
		if !i.State.Terminal() {
			living++
		}
	}

	// The earlier rollout's surge does not count, and the instances that it is stopping do.
	if unfinished != nil && unfinished.BaseSize > 0 {
		return max(1, min(unfinished.BaseSize, living))
	}
	return max(1, active)
}

// recordDisplacement adds an activity to the group of a displaced instance, and one to the group that gets its capacity.
func (tx *Tx) recordDisplacement(i *Instance, cause string) {
	tx.record(i.Group, Activity{Type: ActivityDisplaced, Count: 1, Instances: []string{i.ID}, Cause: cause})
	if tx.Groups.Has(i.DisplacedBy) {
		cause = fmt.Sprintf("below its minimum; stops an instance of group %s on node %s", i.Group, i.Node)
		tx.record(i.DisplacedBy, Activity{Type: ActivityDisplacing, Count: 1, Cause: cause})
	}
}
