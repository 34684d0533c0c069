package rollout

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/internal/capacity"
	"github.com/pacelinehq/paceline/scaling/internal/compare"
	"github.com/pacelinehq/paceline/scaling/internal/group"
	"github.com/pacelinehq/paceline/scaling/internal/instance"
	"github.com/pacelinehq/paceline/scaling/internal/reason"
)

// EnoughFailures is how many launches must fail before their version has failed.
const EnoughFailures = 3

// IllAsWell describes a group for which [OldIsIll] holds.
const IllAsWell = "old instances are failing too, so the new version cannot be judged"

// verdict says why a version has failed. Its reason is "" if the version has not.
type verdict struct {
	reason string
	// figures are the measurements that show the failure, or nil.
	figures *figures
}

type figures struct{ new, old fsm.Measurement }

// Conclude ends a rollout that is complete, or whose version has failed. It returns no command for one that goes on.
func Conclude(g *group.Group) group.Progress {
	if g.Rollout == nil || g.Volumes.Wait() != "" {
		return group.Progress{}
	}

	harm, onShards := judgeOnShards(g, harmVerdict(g))
	if onShards.Command != nil {
		return onShards
	}

	canaries, canaryWake := canaryVerdict(g)
	fetch, fetchWake := fetchVerdict(g)
	failure := cmp.Or(canaries.reason, harm.reason, launchVerdict(g, nil), fetch)
	wake := compare.Sooner(compare.Sooner(g.NextBake(own), onShards.Wake), compare.Sooner(canaryWake, fetchWake))

	p := g.Rollout.RolloutProgress
	if shown := cmp.Or(canaries.figures, harm.figures); shown != nil {
		p.Canary, p.Baseline = shown.new, shown.old
	}
	switch complete := isComplete(g) && harm.reason == ""; {
	case complete && p.State == fsm.RolloutRollingBack:
		p.State = fsm.RolloutRolledBack
	case complete && g.NumBaked() > 0:
		p = fsm.RolloutProgress{State: fsm.RolloutSucceeded, Step: g.Keep[own], Replaced: g.Keep[own]}
	case complete && hasRunToCompletion(g):
		p = fsm.RolloutProgress{State: fsm.RolloutSucceeded, Outcome: fsm.RanToCompletion}
	case complete: // the group has size 0, so no instance has tried the version
		p = fsm.RolloutProgress{State: fsm.RolloutSucceeded, Outcome: fsm.NotTried}
	case failure != "" && g.IsTrying():
		p.State, p.Outcome = afterFailure(g, failure)
	default:
		return group.Progress{Wake: wake}
	}
	return group.Progress{Command: command(g, p), Wake: wake}
}

// command returns the command that records a rollout's progress.
func command(g *group.Group, p fsm.RolloutProgress) fsm.AdvanceRollout {
	return fsm.AdvanceRollout{Group: g.Spec.Name, Revision: g.Rollout.Revision, Term: g.Term, RolloutProgress: p}
}

// isComplete reports whether the group's release has its whole size, baked, and no old instance or step is left.
func isComplete(g *group.Group) bool {
	baked := g.NumBaked()
	hasOld := g.Instances.Any(func(i *fsm.Instance) bool { return !i.State.Terminal() && mustEndFirst(g, i) })
	baselineToStop := len(g.Usable[baseline]) - g.Usable[baseline].Count(g.IsProtected)
	hasSteps := StepShare(g) > 0 || baselineToStop > 0

	// A scale-in might stop the last old instance. That must not complete a rollout that is paused or has failed.
	staysFailed := g.RolloutIs(fsm.RolloutFailed) && (baked+g.Completed == 0 || !g.Previous.IsZero())
	awaitsPerson := g.RolloutIs(fsm.RolloutPaused) || staysFailed || cannotTry(g)
	return baked >= g.Keep[own] && !g.IsBaking && !hasOld && !hasSteps && !awaitsPerson
}

// hasRunToCompletion reports whether a complete rollout has no instance because its instances, or its job's run, have completed.
func hasRunToCompletion(g *group.Group) bool {
	t := g.Sources[own].Template
	hasRunJob := g.Spec.MayComplete && t != nil && t.IsJob() && g.Rollout.Run != 0
	return g.Completed > 0 || hasRunJob
}

// mustEndFirst reports whether an instance must end before the rollout is complete. Every old instance must, unless it is
// stranded: its node cannot learn of the stop.
func mustEndFirst(g *group.Group, i *fsm.Instance) bool {
	return g.IsOutdated(i) && !g.State.IsStranded(i)
}

// cannotTry reports whether a new version waits because the group allows no instance. A job needs none.
func cannotTry(g *group.Group) bool {
	t := g.Sources[own].Template
	isJob := t != nil && t.IsJob()
	return g.Spec.Closed() && g.IsTrying() && !g.Previous.IsZero() && !isJob && !expectsNoInstance(g)
}

// expectsNoInstance reports whether a group that allows no instance is not merely stopped: it has only crons, or no
// instance has tried its old version either.
func expectsNoInstance(g *group.Group) bool {
	if g.Spec.EveryNode {
		return false
	}

	hasCron := false
	for range g.State.Crons.Prefix(g.Spec.Name + "/") {
		hasCron = true
	}
	previous, exists := g.State.Rollouts.Get(fsm.RolloutKey(g.Spec.Name, g.Previous.Rollout))
	neverRan := exists && previous.Outcome == fsm.NotTried && g.Spec.LastScaledAt.IsZero() // ended instances are forgotten
	return (hasCron && g.Spec.Service == nil) || neverRan
}

// afterFailure returns the state and the outcome of a rollout whose version has failed. The rollout rolls back if the
// group's settings ask for that. If only a user may roll back, the outcome says why, and gives the command.
func afterFailure(g *group.Group, failure string) (state fsm.RolloutState, outcome string) {
	obstacle := g.RollbackObstacle()
	switch {
	case obstacle == "" && g.Spec.Update.RollsBack() && !g.Previous.IsZero():
		return fsm.RolloutRollingBack, failure
	case obstacle == "":
		return fsm.RolloutFailed, failure
	}

	remedy := "paceline group rollback " + g.Spec.Name
	if g.State.CheckMounts(g.Spec.Name, g.Previous) != nil {
		remedy += " --change-volumes"
	}
	advice := fmt.Sprintf("not rolled back: %s; to roll back anyway: %s", obstacle, remedy)
	return fsm.RolloutFailed, reason.Join(fsm.WithoutOutput(failure), advice)
}

// badLaunches returns the instances that count against the version, oldest first.
func badLaunches(g *group.Group) instance.List {
	return g.Sources[own].Launched.Where(func(i *fsm.Instance) bool {
		return g.IsJudged(i) && !i.NodeFault && (instance.HasFailed(i) || g.IsConfirmedSick(i))
	})
}

// launchVerdict says that the version has failed to start, or returns "". It needs several bad launches, more bad than
// good ones, and a healthy old version. Failures on a single node do not suffice while another node can try the version.
// placedOn are the nodes of this pass's launches.
func launchVerdict(g *group.Group, placedOn []string) string {
	bad, good := badLaunches(g), len(g.Usable[own])
	if len(bad) < EnoughFailures || len(bad) <= good || !oldIsWell(g) {
		return ""
	}
	if g.State.HasUncheckedWrites(g.Spec.Name) { // the check decides between a rollback and a failure
		return ""
	}

	last := bad[len(bad)-1]
	isOneNode := !bad.Any(func(i *fsm.Instance) bool { return i.Node != last.Node })
	nodeFaults := g.Sources[own].Launched.Where(func(i *fsm.Instance) bool { return i.NodeFault })
	if isOneNode && canRunElsewhere(g, append(nodeFaults, last), placedOn) {
		return ""
	}
	return fmt.Sprintf("%d of %d launches failed: %s", len(bad), len(bad)+good, reason.OrUnknown(cmp.Or(last.UnhealthyReason, last.Reason)))
}

// canRunElsewhere reports whether a node on which none of these instances failed runs the group's release, or could.
func canRunElsewhere(g *group.Group, failed instance.List, placedOn []string) bool {
	t := g.Sources[own].Template
	return t != nil && slices.ContainsFunc(g.Ledger.Candidates(g.Spec, t), func(n *capacity.Node) bool {
		isHere := func(i *fsm.Instance) bool { return i.Node == n.Name }
		runsIt := g.Usable[own].Any(isHere) || slices.Contains(placedOn, n.Name)
		return !failed.Any(isHere) && (runsIt || n.Fits(capacity.NeedOf(t)))
	})
}

// oldIsWell reports whether at least half of the expected old instances serve. Instances that the group already lacked
// when the rollout began are not expected.
func oldIsWell(g *group.Group) bool {
	if oldFailsInOutage(g) {
		return false
	}

	expected := g.Want[old]
	if g.Rollout != nil && g.Rollout.BaseSize > 0 {
		neverRan := g.Spec.Desired - BaseSize(g)
		stillActive := len(yetToReplace(g))
		hasRun := max(expected-neverRan, stillActive)
		expected = min(expected, hasRun)
	}
	serving := g.Instances.Count(func(i *fsm.Instance) bool { return g.IsOutdated(i) && i.Serves() })
	return 2*serving >= expected
}

// OldIsIll reports whether the old version fails too, as when a database is down. Old instances that are only starting
// are neither well nor ill.
func OldIsIll(g *group.Group) bool {
	hasFailures := g.Sources[old].Backoff.Failures > 0 || g.Sources[old].Launched.Any(instance.IsSick)
	return oldFailsInOutage(g) || (hasFailures && !oldIsWell(g))
}

// oldFailsInOutage reports whether the old version fails its requests while a node or a linked group is failing.
func oldFailsInOutage(g *group.Group) bool { return g.IsTrying() && g.Outages[g.Spec.Name].FailsOld }
