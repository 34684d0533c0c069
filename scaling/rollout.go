package scaling

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// hasRollouts reports whether every node knows rollouts and the surge.
func (v *view) hasRollouts() bool { return v.fleet.state.Level() >= fsm.LevelDeployments }

// rolloutIs reports whether a rollout is under way, in one of the states.
func (v *view) rolloutIs(states ...fsm.RolloutState) bool {
	return v.rollout != nil && slices.Contains(states, v.rollout.State)
}

// wayBack is the release that the group would go back to; zero for none.
func (v *view) wayBack() fsm.Release {
	if v.rollout == nil || v.rolloutIs(fsm.RolloutRollingBack) {
		return fsm.Release{}
	}
	return v.rollout.From
}

// isTrying reports whether a rollout brings a release that has not worked yet.
func (v *view) isTrying() bool {
	return v.rollout != nil && !v.rollout.Rollback && !v.rolloutIs(fsm.RolloutRollingBack)
}

func (v *view) surge() int { return v.group.Update.Surge(v.group.Desired) }

// bake is how long a new instance must be healthy. A rollback does not wait.
func (v *view) bake() time.Duration {
	if v.rollout != nil && !v.isTrying() {
		return 0
	}
	return v.group.Update.BakeOrDefault()
}

// baked reports whether an instance has been healthy for long enough to take the
// place of an old one.
func (v *view) baked(i *fsm.Instance) bool {
	return serves(i) && !v.wakeAt(later(i.Since, i.HealthSince).Add(v.bake()))
}

// split divides the desired size between the two sides. The group's own release runs ahead
// of its baked instances by maxSurge + maxUnavailable. The old side holds the rest.
func (v *view) split() {
	desired, unavailable := v.group.Desired, v.group.Update.MaxUnavailable
	v.own.keep = desired
	if v.isTrying() && !v.rollout.IsFirst() && !v.rolloutIs(fsm.RolloutFailed) && !v.group.Closed() {
		v.own.keep = max(desired, 1) // at size 0 one instance tries the version
	}
	if v.own.want = v.own.keep; !v.updating {
		return
	}
	baked := count(v.own.usable, v.baked)
	step := min(v.own.keep, baked+v.surge()+unavailable)
	switch {
	case v.rolloutIs(fsm.RolloutPaused):
		step = min(step, max(baked, v.rollout.Step))
	case v.rolloutIs(fsm.RolloutFailed):
		step = min(step, baked)
	}
	v.own.want = step
	v.old.keep = max(0, desired-min(step, baked+unavailable))
	if v.old.template != nil {
		v.old.want = v.old.keep
	} else { // nothing else can make up for old instances that end
		v.own.want = max(step, desired-len(v.old.usable))
	}
}

// floor is how many instances must be ready: the desired size, less those that a rollout may
// have unavailable.
func (v *view) floor() int {
	if !v.updating {
		return v.group.Desired
	}
	return min(v.group.Desired, v.old.keep+count(v.own.usable, v.baked))
}

// conclude ends a rollout, or stops one whose version has failed. It reports whether it did.
func (v *view) conclude() bool {
	if v.rollout == nil {
		return false
	}
	p, baked := v.rollout.RolloutProgress, count(v.own.usable, v.baked)
	alone := !slices.ContainsFunc(v.all, func(i *fsm.Instance) bool { return !i.State.Terminal() && v.outdated(i) })
	complete := alone && baked >= v.own.keep
	switch verdict := v.verdict(); {
	case alone && p.State == fsm.RolloutRollingBack:
		p.State = fsm.RolloutRolledBack
	case complete && baked > 0:
		p = fsm.RolloutProgress{State: fsm.RolloutSucceeded, Step: v.own.keep, Replaced: v.own.keep}
	case complete && p.State != fsm.RolloutFailed:
		p = fsm.RolloutProgress{State: fsm.RolloutSucceeded, Outcome: fsm.NotTried}
	case verdict == "" || v.rollout.Rollback:
		return false
	case v.group.Update.RollsBack() && !v.wayBack().IsZero():
		p.State, p.Outcome = fsm.RolloutRollingBack, verdict
	default:
		p.State, p.Outcome = fsm.RolloutFailed, verdict
	}
	v.record(p, false)
	return true
}

// advance records the progress of a rollout that goes on, and whether it has stalled.
func (v *view) advance() {
	if !v.rolloutIs(fsm.RolloutRunning, fsm.RolloutStalled, fsm.RolloutPaused) {
		return
	}
	p := v.rollout.RolloutProgress
	p.Replaced = max(p.Replaced, count(v.own.usable, v.baked))
	if p.State != fsm.RolloutPaused {
		p.State, p.Step = fsm.RolloutRunning, v.own.want
		if p.Outcome = v.obstacle(p.Replaced > v.rollout.Replaced); p.Outcome != "" {
			p.State = fsm.RolloutStalled
		}
	}
	if excuse := v.oldIsIll() && len(v.badLaunches()) > 0; excuse || p != v.rollout.RolloutProgress {
		v.record(p, excuse)
	}
}

// record puts a rollout's progress before the group's other commands. If a user has changed
// the rollout meanwhile, it is refused, and the others are not proposed.
func (v *view) record(p fsm.RolloutProgress, excuse bool) {
	c := fsm.AdvanceRollout{Group: v.group.Name, Revision: v.rollout.Revision, Term: v.Term, RolloutProgress: p, Excuse: excuse}
	v.out.Commands = slices.Insert(v.out.Commands, 0, fsm.Command(c))
}

// obstacle says why a rollout has stalled, or "".
func (v *view) obstacle(progressed bool) string {
	baked, deadline := count(v.own.usable, v.baked), v.group.Update.DeadlineOrDefault()
	idle := baked == len(v.own.usable) && len(v.ending)+v.out.Launches == 0
	faults := those(v.own.launched, func(i *fsm.Instance) bool { return v.isJudged(i) && i.NodeFault })
	switch verdict := v.verdict(); {
	case baked >= v.own.keep: // old instances drain, for as long as their template says
		return ""
	case idle && v.out.Placement.Unplaced > 0 && len(v.Avoid) == 0: // a silent node answers soon, or is down
		return v.noRoom()
	case progressed:
		return ""
	case verdict != "":
		return verdict
	case len(faults) >= badLaunches && !v.canRunElsewhere(faults):
		return "no node can start it: " + faults[len(faults)-1].Reason
	case v.wakeAt(v.rollout.ProgressAt.Add(v.bake() + deadline)):
		return ""
	case v.oldIsIll():
		return fmt.Sprintf("no progress for %s: %s", deadline, illAsWell)
	}
	return fmt.Sprintf("no progress for %s: %s", deadline, cmp.Or(v.own.backoff.Reason, "new instances are not healthy yet"))
}

// noRoom says why new instances find no node, and what helps if old ones are in their way.
func (v *view) noRoom() string {
	inTheWay := func(i *fsm.Instance) bool { return v.fleet.named[i.Node].barred(v.own.template) == "" }
	if v.own.template == nil || v.group.Update.MaxUnavailable > 0 || !slices.ContainsFunc(v.old.usable, inTheWay) {
		return v.out.Placement.Reason
	}
	return fmt.Sprintf("no room for one more instance: %s; to stop an old one first: paceline group update %s --max-unavailable 1",
		v.out.Placement.Reason, v.group.Name)
}

// isJudged reports whether an instance counts for or against the version of a rollout.
func (v *view) isJudged(i *fsm.Instance) bool {
	return v.rolloutIs(fsm.RolloutRunning, fsm.RolloutStalled, fsm.RolloutPaused) && !v.outdated(i) && !i.LaunchedAt.Before(v.rollout.JudgedFrom)
}

// badLaunches are the instances that count against the version, oldest first.
func (v *view) badLaunches() []*fsm.Instance {
	return those(v.own.launched, func(i *fsm.Instance) bool {
		return v.isJudged(i) && !i.NodeFault && (hasFailed(i) || sick(i) && !v.spared(i))
	})
}

// verdict says why the version of a rollout has failed, or "". It takes several bad launches,
// more than the others, on two nodes if two can run it, while the old version is well.
func (v *view) verdict() string {
	bad := v.badLaunches()
	if len(bad) < badLaunches || len(bad) <= len(v.own.usable) || !v.oldIsWell() {
		return ""
	}
	last := bad[len(bad)-1]
	oneNode := !slices.ContainsFunc(bad, func(i *fsm.Instance) bool { return i.Node != last.Node })
	if oneNode && v.canRunElsewhere(append(those(v.own.launched, func(i *fsm.Instance) bool { return i.NodeFault }), last)) {
		return ""
	}
	reason := cmp.Or(last.UnhealthyReason, last.Reason, "no reason known")
	return fmt.Sprintf("%d of %d launches failed: %s", len(bad), len(bad)+len(v.own.usable), reason)
}

// canRunElsewhere reports whether a node on which none of these instances has failed runs
// the group's release, or has room for it.
func (v *view) canRunElsewhere(failed []*fsm.Instance) bool {
	return v.own.template != nil && slices.ContainsFunc(v.fleet.candidates(v.group, v.own.template), func(p *place) bool {
		here := func(i *fsm.Instance) bool { return i.Node == p.node.Name }
		runs := slices.ContainsFunc(v.own.usable, here) || slices.Contains(v.out.Placement.Nodes, p.node.Name)
		return !slices.ContainsFunc(failed, here) && (runs || p.full(v.own.template) == "")
	})
}

// oldIsWell reports whether at least half of the old instances that are wanted serve.
func (v *view) oldIsWell() bool {
	return 2*count(v.all, func(i *fsm.Instance) bool { return v.outdated(i) && serves(i) }) >= v.old.want
}

// oldIsIll reports whether the old version fails too, as when a database is down. Old
// instances that only start are neither well nor ill.
func (v *view) oldIsIll() bool {
	return !v.oldIsWell() && (v.old.backoff.Failures > 0 || slices.ContainsFunc(v.old.launched, sick))
}

const illAsWell = "old instances fail as well, so the new version is not judged"
