package scaling

import (
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// This file slows down the replacement of unhealthy instances where it is likely to do more harm than the fault.

// failsTogether reports whether most of the group is unhealthy. The cause is then more likely a shortage or a shared
// dependency than each instance, so they are replaced as in a rollout. The failures of a new version are its rollout's matter.
func (v *view) failsTogether() bool {
	failing := count(v.all, func(i *fsm.Instance) bool { return sick(i) && !v.isUnproven(i) })
	return failing >= 2 && 2*failing > v.group.Desired
}

// isUnproven reports whether an instance counts for or against a version that has not worked yet.
func (v *view) isUnproven(i *fsm.Instance) bool { return v.isTrying() && v.isJudged(i) }

// surgesForRepair reports whether replacements start above the maximum size, before an unhealthy instance stops.
func (v *view) surgesForRepair() bool {
	return v.isMassFailure && v.surge() > 0 && v.fleet.state.Level() >= fsm.LevelSafeguards
}

// repairLimited keeps n launches within the pace of a mass failure. Those that replace no instance are not held back,
// nor are those of a release that is not failing: it may be the remedy.
func (v *view) repairLimited(s *side, n int) int {
	if !v.isMassFailure || !slices.ContainsFunc(s.launched, sick) {
		return n
	}

	absent := max(0, v.group.Desired-v.active())
	if v.hasRepairFailed() {
		return min(n, absent)
	}

	step := v.surge()
	if step == 0 {
		step = max(1, v.group.Desired/inFluxShare)
	}
	starting := v.out.Launches + count(v.all, func(i *fsm.Instance) bool { return i.State.Active() && i.Health == fsm.Unknown })
	return min(n, absent+max(0, step-starting))
}

// hasRepairFailed reports whether an instance that was launched lately, during the failure, is unhealthy too.
func (v *view) hasRepairFailed() bool {
	failing := those(v.all, sick)

	var began time.Time
	for _, i := range failing {
		began = sooner(began, i.HealthSince)
	}
	return slices.ContainsFunc(failing, func(i *fsm.Instance) bool {
		return i.LaunchedAt.After(began) && v.wakeAt(i.LaunchedAt.Add(repairPause))
	})
}

// awaitsOtherChecks reports whether an instance has only just turned unhealthy. It is not stopped before its replacement
// until the others have had their next check, because it may be the first of a mass failure.
func (v *view) awaitsOtherChecks() bool {
	if v.isMassFailure || v.group.Desired < 2 || v.stopsFirst() {
		return false
	}

	return slices.ContainsFunc(v.leaving, func(i *fsm.Instance) bool {
		t := v.fleet.template(i.Template, i.Version)
		if !sick(i) || t == nil {
			return false
		}

		c := v.group.Check(t)
		return v.wakeAt(i.HealthSince.Add(min(c.Interval.Std()+c.Timeout.Std(), maxCheckRound)))
	})
}

// mayRecover reports whether an unhealthy instance with volumes keeps its place for now. It may only be slow, it still
// gets the requests, and its replacement would begin with an outage.
func (v *view) mayRecover(i *fsm.Instance) bool {
	mayBeSlow := i.HealthReason == fsm.HealthTimeout || i.HealthReason == fsm.HealthFlapping
	isNewVersion := v.isUnproven(i) && !v.rollout.IsFirst()
	return sick(i) && mayBeSlow && !isNewVersion && v.wakeAt(i.HealthSince.Add(volumePatience))
}
