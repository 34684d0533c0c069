package fsm

import (
	"fmt"
	"time"
)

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

	// The earlier rollout's surge does not count. The places that it is using do, also between two instances.
	if unfinished != nil && unfinished.BaseSize > 0 {
		return max(1, min(unfinished.BaseSize, living+tx.failedInPlace(unfinished)))
	}
	return max(1, active)
}

// isServedBySeveral returns the [Rollout.ServedBySeveral] of a rollout that begins now. It keeps the value of an unfinished
// rollout, which may have stopped some of the instances.
func (tx *Tx) isServedBySeveral(group string, to Release) bool {
	t, err := tx.TemplateAt(to.Template, to.Version)
	if tx.Level() < LevelDefaults || err != nil || t.TrafficCheck == nil {
		return false
	}
	if unfinished := tx.ActiveRollout(group); unfinished != nil && unfinished.ServedBySeveral {
		return true
	}

	serving := 0
	for _, i := range tx.InstancesOf(group) {
		if i.GetsTraffic() && !i.IsControl() && !tx.IsOnDownNode(i) {
			serving++
		}
	}
	return serving > 1
}

// failedInPlace counts the instances that have failed during a rollout, on a ready node where the group has launched nothing since.
func (s *State) failedInPlace(r *Rollout) (n int) {
	launchedAt := map[string]time.Time{}
	for _, i := range s.InstancesOf(r.Group) {
		launchedAt[i.Node] = later(launchedAt[i.Node], i.LaunchedAt)
	}

	for _, i := range s.InstancesOf(r.Group) {
		node, exists := s.Nodes.Get(i.Node)
		isRecent := i.Since.After(launchedAt[i.Node]) && i.Since.After(r.StartedAt)
		if i.State == Failed && isRecent && exists && node.State == NodeStateReady {
			n++
		}
	}
	return n
}

// recordDisplacement adds an activity to the group of a displaced instance, and one to the group that gets its capacity.
func (tx *Tx) recordDisplacement(i *Instance, cause string) {
	tx.record(i.Group, Activity{Type: ActivityDisplaced, Count: 1, Instances: []string{i.ID}, Cause: cause})
	if tx.Groups.Has(i.DisplacedBy) {
		cause = fmt.Sprintf("below its minimum; stops an instance of group %s on node %s", i.Group, i.Node)
		tx.record(i.DisplacedBy, Activity{Type: ActivityDisplacing, Count: 1, Cause: cause})
	}
}
