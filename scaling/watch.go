package scaling

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/canary"
)

const (
	// A control serves for at least minComparison before a finding can clear the new version, because the finding
	// may still rest on earlier traffic. It serves for at most maxComparison.
	minComparison = 10 * time.Second
	maxComparison = 3 * time.Minute
	// Between two comparisons a watch pauses for a tenth of its duration, and at least minWatchPause. That bounds
	// their number, and a long outage cannot use them up.
	watchPauses   = 10
	minWatchPause = 15 * time.Second
	// findingGrace is how long after its end a watch waits for a finding, as after an election.
	findingGrace = time.Minute
	// controlCapacityWait is how long a comparison waits for a node with capacity.
	controlCapacityWait = 15 * time.Second
)

// watcher plans the watch of one group. It keeps nothing between passes: every deadline follows from the rollout's
// row and the instances' rows.
//
//	watching ──suspicion──► comparing ──the old version does better──► rolled_back
//	    │ ▲                     │ │
//	    │ └──────no verdict─────┘ └──no old instance can start──► reported
//	    └──the time is over──► passed
type watcher struct {
	v       *view
	rollout *fsm.Rollout
	finding canary.Finding
	// hasFinding is false until the proxies have reported on this comparison.
	hasFinding bool
}

// newWatcher returns the watcher of a group, or nil if nothing is watched.
func newWatcher(v *view) *watcher {
	r := v.fleet.state.LastRollout(v.group.Name)
	if r == nil || v.group.Deleting || (!r.Watch.State.Active() && !r.HasSwitched()) {
		return nil
	}

	finding, hasFinding := v.finding()
	return &watcher{v: v, rollout: r, finding: finding, hasFinding: hasFinding}
}

// watch moves a group's watch to its next state. It reports whether it did.
func (v *view) watch() bool {
	w := newWatcher(v)
	if w == nil {
		return false
	}

	step := w.nextStep()
	if step.State == "" {
		return false
	}
	w.record(step)
	return true
}

// nextStep returns the transition that is due; zero for none.
func (w *watcher) nextStep() fsm.AdvanceWatch {
	switch {
	case w.rollout.HasSwitched():
		return w.afterSwitch()
	case w.v.group.Update.WatchOrDefault() == 0:
		return w.step(fsm.WatchEnded, "update.watch was set to 0")
	case w.rollout.Watch.State == fsm.WatchComparing:
		return w.whileComparing()
	}
	return w.whileWatching()
}

func (w *watcher) whileWatching() fsm.AdvanceWatch {
	watch := w.rollout.Watch
	isOver := !w.v.wakeAt(watch.Until)
	sign, obstacle := w.signOfHarm()

	inGrace := isOver && w.v.wakeAt(watch.Until.Add(findingGrace))
	isLastChance := inGrace && watch.Since.Before(watch.Until)
	if sign != "" && w.v.group.Desired > 0 && (isLastChance || (!isOver && !w.pauses())) {
		if obstacle != "" {
			return w.report(sign, obstacle)
		}
		return w.step(fsm.WatchComparing, sign)
	}

	awaitsFinding := (w.v.group.Service != nil && !w.hasFinding) || w.v.AwaitsProblems
	if !isOver || (awaitsFinding && inGrace) {
		return fsm.AdvanceWatch{}
	}
	return w.step(fsm.WatchPassed, w.passedOutcome())
}

func (w *watcher) passedOutcome() string {
	if w.v.fleet.state.Maintenances.Has(w.v.group.Name) {
		return "the group is in maintenance, so its requests could not be watched"
	}
	if problems := w.v.Problems[w.v.group.Name]; len(problems) > 0 {
		return "no harm was proven, but " + problems[0].Message
	}
	if w.rollout.Watch.Comparisons > 0 {
		return "no harm was proven; the last comparison: " + w.rollout.Watch.Outcome
	}
	return fmt.Sprintf("no sign of harm within %s", w.rollout.Watch.Until.Sub(w.rollout.EndedAt))
}

// pauses reports whether the last comparison is too recent for another one.
func (w *watcher) pauses() bool {
	pause := max(minWatchPause, w.v.group.Update.WatchOrDefault()/watchPauses)
	return w.rollout.Watch.Comparisons > 0 && w.v.wakeAt(w.rollout.Watch.Since.Add(pause))
}

// signOfHarm says what justifies a comparison, or "", and then what rules one out, or "". Proof from the rollout's last
// moments counts too.
func (w *watcher) signOfHarm() (sign, obstacle string) {
	kills := w.v.memoryVerdict(w.rollout)
	sign = cmp.Or(kills, w.finding.Suspicion)
	if w.finding.Harm == canary.HarmProven {
		sign = w.finding.Reason
	}
	problem := w.newProblem().Message
	if sign == "" && problem == "" {
		return "", ""
	}

	obstacle = w.v.fleet.state.WatchObstacle(w.v.group, w.rollout)
	isProven := kills != "" || w.finding.Harm == canary.HarmProven
	if obstacle == "" && !isProven && w.v.routesByShard() {
		obstacle = "the group routes by shard, so an old instance would get no requests"
	}
	if sign != "" {
		return sign, obstacle
	}
	if obstacle == "" && w.v.group.Service == nil {
		wasKilled := func(i *fsm.Instance) bool { return i.Release() == w.rollout.To && i.RanOutOfMemory() }
		if slices.ContainsFunc(w.v.all, wasKilled) && w.v.wakeAt(w.rollout.Watch.Until) {
			return "", "" // a kill on another node would still be a verdict
		}
		obstacle = "the group has no traffic to compare"
	}

	// A report is final, so it waits until the problem cannot be the rollout's own disruption.
	if obstacle != "" && w.v.wakeAt(w.rollout.EndedAt.Add(problemsLinger)) {
		return "", ""
	}
	return problem, obstacle
}

func (w *watcher) whileComparing() fsm.AdvanceWatch {
	watch, control := w.rollout.Watch, w.v.control
	if obstacle := w.v.fleet.state.WatchObstacle(w.v.group, w.rollout); obstacle != "" {
		return w.report(watch.Outcome, obstacle)
	}

	switch {
	case w.v.group.Desired == 0:
		return w.resume("the group was scaled to 0 during a comparison")
	case control != nil && !w.v.fleet.ready(control.Node):
		return w.resume(fmt.Sprintf("the instance of %s had to leave node %s", w.rollout.FromName(), control.Node))
	case control == nil || control.HealthyAt.IsZero():
		return w.awaitControl()
	case sick(control):
		return w.resume(fmt.Sprintf("no verdict: the instance of %s became unhealthy", w.rollout.FromName()))
	}
	return w.judge(control)
}

// awaitControl ends a comparison whose control has failed, or does not start in time. One that a node has failed or
// lost is launched again.
func (w *watcher) awaitControl() fsm.AdvanceWatch {
	watch, old := w.rollout.Watch, w.rollout.FromName()
	ended := those(w.v.all, func(i *fsm.Instance) bool {
		return i.ControlOf == w.rollout.ID && !i.LaunchedAt.Before(watch.Since)
	})

	for k, i := range ended {
		isNodesFault := i.NodeFault || i.State == fsm.Lost
		reason := cmp.Or(i.Reason, "reason unknown")
		switch {
		case isNodesFault && k+1 < badLaunches:
		case i.State == fsm.Failed && i.HealthyAt.IsZero():
			return w.report(watch.Outcome, fmt.Sprintf("an instance of %s failed to start: %s", old, reason))
		default:
			return w.resume(fmt.Sprintf("no verdict: the instance of %s has ended: %s", old, reason))
		}
	}

	deadline := w.v.group.Update.DeadlineOrDefault()
	if w.v.wakeAt(watch.Since.Add(deadline)) {
		return fsm.AdvanceWatch{}
	}
	return w.report(watch.Outcome, fmt.Sprintf("no instance of %s became healthy within %s", old, deadline))
}

// judge acts on what a comparison with a healthy control has shown.
func (w *watcher) judge(control *fsm.Instance) fsm.AdvanceWatch {
	watch, old := w.rollout.Watch, w.rollout.FromName()
	if w.finding.Harm == canary.HarmProven {
		return w.rollBack(w.finding.Reason)
	}
	if kills := w.v.memoryVerdict(w.rollout); kills != "" && w.finding.Harm != canary.HarmOld {
		return w.rollBack(kills)
	}
	if w.v.AwaitsProblems {
		return fsm.AdvanceWatch{}
	}

	problem, canCompareAgain := w.newProblem(), w.v.fleet.now.Before(watch.Until)
	if cleared := w.acquittal(control.HealthyAt); cleared != "" {
		// Retries can hide a loop from clients, so good traffic does not explain it.
		if problem.Kind == ProblemLoop && w.finding.Harm == canary.HarmNone && !canCompareAgain {
			return w.report(problem.Message, "its requests do as well as those of "+old)
		}
		return w.resume(cleared)
	}

	if p := w.suspectPlace(); p != nil && p.node.Name != control.Node && canCompareAgain {
		return w.resume(fmt.Sprintf("no verdict: the errors are on node %s, so %s must run there", p.node.Name, old))
	}
	if w.v.wakeAt(control.HealthyAt.Add(maxComparison)) {
		return fsm.AdvanceWatch{}
	}

	inconclusive := fmt.Sprintf("the comparison with %s was inconclusive", old)
	isUnresolved := w.finding.Suspicion != "" || w.finding.Harm == canary.HarmLikely || problem.Message != ""
	if isUnresolved && !canCompareAgain {
		return w.report(watch.Outcome, inconclusive)
	}
	return w.resume(inconclusive)
}

// acquittal says why a comparison that began at a time is over without a verdict, or "".
func (w *watcher) acquittal(began time.Time) string {
	old := w.rollout.FromName()
	var text string
	switch w.finding.Harm {
	case canary.HarmOld:
		text = fmt.Sprintf("%s does worse", old)
	case canary.HarmShared:
		text = fmt.Sprintf("no verdict: %s does badly too, so the cause may be a dependency", old)
	case canary.HarmNone:
		text = fmt.Sprintf("%s does no better", old)
	}

	if text == "" || w.v.wakeAt(began.Add(minComparison)) {
		return ""
	}
	return cmp.Or(w.finding.Reason, text)
}

// afterSwitch compares between a blue/green switch and the rollout's end. The old instances still run, so one of them
// gets traffic again, and conclude takes the verdict.
func (w *watcher) afterSwitch() fsm.AdvanceWatch {
	watch, old := w.rollout.Watch, w.rollout.FromName()
	kept := those(w.v.old.usable, func(i *fsm.Instance) bool { return serves(i) && i.Release() == w.rollout.From })

	if watch.State != fsm.WatchComparing {
		isWatched := w.v.group.Update.WatchOrDefault() > 0
		sign := cmp.Or(w.finding.Suspicion, w.newProblem().Message)
		if !isWatched || sign == "" || len(kept) == 0 || w.v.stage() == 0 || w.pauses() {
			return fsm.AdvanceWatch{}
		}

		onSuspectNode := slices.IndexFunc(kept, func(i *fsm.Instance) bool { return i.Node == w.finding.Node })
		step := w.step(fsm.WatchComparing, sign)
		step.Instance = kept[max(0, onSuspectNode)].ID
		return step
	}

	if !slices.Contains(ids(kept), watch.Instance) {
		return w.resume(fmt.Sprintf("no verdict: the instance of %s no longer serves", old))
	}
	if cleared := w.acquittal(watch.Since); cleared != "" {
		return w.resume(cleared)
	}
	if w.v.wakeAt(watch.Since.Add(maxComparison)) {
		return fsm.AdvanceWatch{}
	}
	return w.resume(fmt.Sprintf("the comparison with %s was inconclusive", old))
}

// runControl launches the control of a comparison. It comes after all other launches, and the comparison ends if the
// group needs the control's place.
func (v *view) runControl() {
	w := newWatcher(v)
	if w == nil || w.rollout.HasSwitched() || w.rollout.Watch.State != fsm.WatchComparing {
		return
	}

	isFull := v.active() >= v.group.MaxSize+v.surge()
	switch {
	case v.control != nil && (isFull || v.out.Placement.Unplaced > 0):
		w.record(w.resume("a comparison was cut short, because the group needs the capacity"))
	case v.control != nil:
	case isFull:
		w.lacksCapacity("the group uses all of its surge")
	case v.out.Placement.Unplaced > 0:
		w.lacksCapacity(v.out.Placement.Reason)
	default:
		w.launchControl()
	}
}

func (w *watcher) launchControl() {
	v, from := w.v, w.rollout.From
	v.fleet.shun(those(v.all, func(i *fsm.Instance) bool { return i.Release() == from }))
	if suspect := w.suspectPlace(); suspect != nil {
		v.fleet.prefer(suspect)
		defer v.fleet.shun(nil)
	}

	p := Place(v.fleet, v.group, v.fleet.template(from.Template, from.Version), 1)
	if p.Unplaced > 0 {
		w.lacksCapacity(p.Reason)
		return
	}

	v.out.Launches++
	v.out.Placement.Nodes = append(v.out.Placement.Nodes, p.Nodes...)
	v.out.Commands = append(v.out.Commands, fsm.LaunchInstances{
		Group: v.group.Name, Term: v.Term, Release: from, ControlOf: w.rollout.ID,
		Launches: []fsm.Launch{v.newLaunch(p.Nodes[0])},
		Cause:    shorten(fmt.Sprintf("compares %s with %s: %s", w.rollout.To, w.rollout.FromName(), w.rollout.Watch.Outcome)),
	})
}

// suspectPlace returns the node on which the new version's errors concentrate, if a control can start there; else nil.
func (w *watcher) suspectPlace() *place {
	if w.finding.Node == "" {
		return nil
	}

	t := w.v.fleet.template(w.rollout.From.Template, w.rollout.From.Version)
	for _, p := range w.v.fleet.candidates(w.v.group, t) {
		if p.node.Name == w.finding.Node && p.fitsNow(needOf(t)) && !w.hasFailedToStartOn(p.node.Name) {
			return p
		}
	}
	return nil
}

// hasFailedToStartOn reports whether a node has been at fault for a control of this watch.
func (w *watcher) hasFailedToStartOn(node string) bool {
	return slices.ContainsFunc(w.v.all, func(i *fsm.Instance) bool { return i.ControlOf == w.rollout.ID && i.Node == node && i.NodeFault })
}

// lacksCapacity ends the watch with a report, unless instances that are ending may still make way.
func (w *watcher) lacksCapacity(reason string) {
	if w.v.wakeAt(w.rollout.Watch.Since.Add(controlCapacityWait)) {
		return
	}
	w.record(w.report(w.rollout.Watch.Outcome, fmt.Sprintf("no instance of %s can start: %s", w.rollout.FromName(), reason)))
}

func (w *watcher) step(to fsm.WatchState, outcome string) fsm.AdvanceWatch {
	return fsm.AdvanceWatch{State: to, Outcome: outcome, New: w.finding.New, Old: w.finding.Old}
}

// resume ends a comparison without a verdict.
func (w *watcher) resume(outcome string) fsm.AdvanceWatch { return w.step(fsm.WatchWatching, outcome) }

func (w *watcher) report(sign, obstacle string) fsm.AdvanceWatch {
	return w.step(fsm.WatchReported, joinShort(sign, "not rolled back: "+obstacle))
}

func (w *watcher) rollBack(verdict string) fsm.AdvanceWatch {
	if w.rollout.Run != 0 {
		verdict = joinShort(verdict, "its runFirst command was not undone")
	}
	return w.step(fsm.WatchRolledBack, verdict)
}

// record puts a step before the group's other commands. If a newer rollout has begun meanwhile, it is refused, and
// the others are not proposed.
func (w *watcher) record(c fsm.AdvanceWatch) {
	c.Group = w.v.group.Name
	c.Revision = w.rollout.Revision
	c.Term = w.v.Term
	c.Outcome = storable(c.Outcome)
	w.v.out.Commands = slices.Insert(w.v.out.Commands, 0, fsm.Command(c))
}

// withoutControl separates a group's active control, which may be nil, from its other instances.
func withoutControl(instances []*fsm.Instance) (others []*fsm.Instance, control *fsm.Instance) {
	k := slices.IndexFunc(instances, func(i *fsm.Instance) bool { return i.IsControl() && i.State.Active() })
	if k < 0 {
		return instances, nil
	}
	return slices.Concat(instances[:k], instances[k+1:]), instances[k]
}
