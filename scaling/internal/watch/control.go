package watch

import (
	"cmp"
	"fmt"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/canary"
	"github.com/pacelinehq/paceline/scaling/internal/capacity"
	"github.com/pacelinehq/paceline/scaling/internal/group"
	"github.com/pacelinehq/paceline/scaling/internal/instance"
	"github.com/pacelinehq/paceline/scaling/internal/reason"
	"github.com/pacelinehq/paceline/scaling/internal/rollout"
)

const (
	// A control serves for at least minComparison before a finding can clear the new version, because the finding may
	// still rest on earlier traffic. It serves for at most maxComparison.
	minComparison = 10 * time.Second
	maxComparison = 3 * time.Minute
	// capacityWait is how long a comparison waits for ending instances to free capacity for its control.
	capacityWait = 15 * time.Second
)

// whileComparing ends a comparison that cannot go on, and otherwise judges it once its control is healthy.
func (w watcher) whileComparing() step {
	switch obstacle := w.State.WatchObstacle(w.Spec, w.watched); {
	case obstacle != "":
		return report(w.watched.Watch.Outcome, obstacle)
	case w.Spec.Desired == 0:
		return resume("the group was scaled to 0 during a comparison")
	case w.Control != nil && !w.Ledger.IsReady(w.Control.Node):
		return resume(fmt.Sprintf("the instance of %s had to leave node %s", w.watched.FromName(), w.Control.Node))
	case w.watched.Watch.Outcome == neverPassed && !w.awaitsFirstPass():
		return resume("the new version needed time to pass its traffic check")
	case w.Control == nil || w.Control.HealthyAt.IsZero():
		return w.awaitControl()
	case instance.IsSick(w.Control):
		return resume(fmt.Sprintf("no verdict: the instance of %s became unhealthy", w.watched.FromName()))
	}
	return w.judge()
}

// awaitControl ends a comparison whose control has failed, or does not start in time. A control that ended by its
// node's fault is launched again.
func (w watcher) awaitControl() step {
	watch, old := w.watched.Watch, w.watched.FromName()
	ended := w.Instances.Where(func(i *fsm.Instance) bool { return i.ControlOf == w.watched.ID && !i.LaunchedAt.Before(watch.Since) })
	for k, i := range ended { // the earlier controls of this comparison
		isNodesFault := i.NodeFault || i.State == fsm.Lost
		hasTriesLeft := k+1 < rollout.EnoughFailures
		switch {
		case isNodesFault && hasTriesLeft: // PlanControl tries again
		case i.State == fsm.Failed && i.HealthyAt.IsZero():
			return report(watch.Outcome, fmt.Sprintf("an instance of %s failed to start: %s", old, reason.OrUnknown(i.Reason)))
		default:
			return resume(fmt.Sprintf("no verdict: the instance of %s has ended: %s", old, reason.OrUnknown(i.Reason)))
		}
	}

	limit := w.Spec.Update.DeadlineOrDefault()
	return w.after(watch.Since.Add(limit), report(watch.Outcome, fmt.Sprintf("no instance of %s became healthy within %s", old, limit)))
}

// judge acts on a comparison whose control is healthy. It rolls back a version whose harm is proven, and resumes the watch
// if the old version does no better. Otherwise the comparison goes on until its time is over.
func (w watcher) judge() step {
	switch kills := rollout.MemoryVerdict(w.Group, w.watched); {
	case w.Finding.Harm == canary.HarmProven:
		return w.rollBack(w.Finding.Reason)
	case kills != "" && w.Finding.Harm != canary.HarmOld:
		return w.rollBack(kills)
	case w.awaitsFirstPass():
		return w.judgeFirstPass()
	case w.AwaitsProblems: // the version cannot be cleared before the group's problems are known
		return step{}
	}

	cleared := w.acquit(w.Control.HealthyAt)
	if cleared.state == "" {
		return w.withoutVerdict().orAt(cleared.wake)
	}

	// Retries can hide a crash loop from clients, so good traffic does not explain one.
	problem := w.newProblem()
	if problem.Kind == group.ProblemLoop && w.Finding.Harm == canary.HarmNone && !w.canCompareAgain() {
		return report(problem.Message, "its requests do as well as those of "+w.watched.FromName())
	}
	return cleared
}

func (w watcher) canCompareAgain() bool { return w.Now.Before(w.watched.Watch.Until) }

// rollBack ends the watch with a rollback. The outcome warns if the rollout had a runFirst, whose effects remain.
func (w watcher) rollBack(verdict string) step {
	if w.watched.Run != 0 {
		verdict = reason.Join(verdict, "its runFirst command was not undone")
	}
	return step{state: fsm.WatchRolledBack, outcome: verdict}
}

// acquit ends a comparison in which the old version does no better than the new one, once it has lasted minComparison.
func (w watcher) acquit(began time.Time) step {
	var text string
	switch old := w.watched.FromName(); w.Finding.Harm {
	case canary.HarmOld:
		text = fmt.Sprintf("%s does worse", old)
	case canary.HarmShared:
		text = fmt.Sprintf("no verdict: %s does badly too, so the cause may be a dependency", old)
	case canary.HarmNone:
		text = fmt.Sprintf("%s does no better", old)
	default:
		return step{}
	}
	return w.after(began.Add(minComparison), resume(cmp.Or(w.Finding.Reason, text)))
}

// withoutVerdict ends an undecided comparison if its control is not on the node of the errors, or after maxComparison. The
// watch then resumes. It ends with a report instead if a sign of harm remains, and no time is left for another comparison.
func (w watcher) withoutVerdict() step {
	if n := w.suspectNode(); n != nil && n.Name != w.Control.Node && w.canCompareAgain() {
		return resume(fmt.Sprintf("no verdict: the errors are on node %s, so %s must run there", n.Name, w.watched.FromName()))
	}

	end := w.Control.HealthyAt.Add(maxComparison)
	isUnresolved := w.Finding.Suspicion != "" || w.Finding.Harm == canary.HarmLikely || w.newProblem().Message != ""
	if isUnresolved && !w.canCompareAgain() {
		return w.after(end, report(w.watched.Watch.Outcome, w.inconclusive()))
	}
	return w.after(end, resume(w.inconclusive()))
}

func (w watcher) inconclusive() string {
	return fmt.Sprintf("the comparison with %s was inconclusive", w.watched.FromName())
}

// PlanControl launches the control of a comparison. It runs after the launches of all groups, and ends the comparison if
// the group needs the control's capacity. placed has the group's launches in this pass.
func PlanControl(g *group.Group, placed capacity.Placement) (group.Decision, group.Progress) {
	d := group.Unchanged(g)
	w, isWatched := watcherOf(g)
	if !isWatched || g.IsSettled || w.watched.HasSwitched() || w.watched.Watch.State != fsm.WatchComparing {
		return d, group.Progress{}
	}

	var s step
	isFull := g.NumActive() >= g.Spec.MaxSize+g.Surge()
	switch {
	case g.Control != nil && (isFull || placed.Unplaced > 0):
		s = resume("a comparison was cut short, because the group needs the capacity")
	case g.Control != nil: // the comparison goes on
	case isFull:
		s = w.lacksCapacity("the group uses all of its surge")
	case placed.Unplaced > 0:
		s = w.lacksCapacity(placed.Reason)
	default:
		d, s = w.launchControl()
	}
	return d, w.progress(s)
}

// launchControl places the control, on the node of the errors if there is one.
func (w watcher) launchControl() (group.Decision, step) {
	from := w.watched.From
	shun := w.Ledger.ShunFailures(w.Instances.Where(func(i *fsm.Instance) bool { return i.Release() == from }))
	if suspect := w.suspectNode(); suspect != nil {
		shun = func(n *capacity.Node) bool { return n != suspect }
	}

	d := group.Unchanged(w.Group)
	p := w.Ledger.Place(w.Spec, w.Ledger.Template(from), 1, shun)
	if p.Unplaced > 0 {
		return d, w.lacksCapacity(p.Reason)
	}

	d.Placement = p
	d.After.Launching++
	d.Propose(fsm.LaunchInstances{
		Group: w.Spec.Name, Term: w.Term, Release: from, ControlOf: w.watched.ID, Launches: []fsm.Launch{w.NewLaunch(p.Nodes[0])},
		Cause: reason.Shorten(fmt.Sprintf("compares %s with %s: %s", w.watched.To, w.watched.FromName(), w.watched.Watch.Outcome)),
	})
	return d, step{}
}

// suspectNode returns the node on which the new version's errors concentrate, if a control can start there, or nil.
func (w watcher) suspectNode() *capacity.Node {
	hasFailedThere := func(i *fsm.Instance) bool {
		return i.ControlOf == w.watched.ID && i.Node == w.Finding.Node && i.NodeFault
	}
	if w.Finding.Node == "" || w.Instances.Any(hasFailedThere) {
		return nil
	}

	t := w.Ledger.Template(w.watched.From)
	for _, n := range w.Ledger.Candidates(w.Spec, t) {
		if n.Name == w.Finding.Node && n.Fits(capacity.NeedOf(t)) {
			return n
		}
	}
	return nil
}

// lacksCapacity ends the watch with a report once it has waited for capacityWait.
func (w watcher) lacksCapacity(why string) step {
	obstacle := fmt.Sprintf("no instance of %s can start: %s", w.watched.FromName(), why)
	return w.after(w.watched.Watch.Since.Add(capacityWait), report(w.watched.Watch.Outcome, obstacle))
}
