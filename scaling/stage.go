package scaling

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/canary"
)

// stage returns the share of the canary step or the blue/green switch that the rollout has to pass; 0 for none.
//
//	launch ──all are ready──► share is set ──its time is over, and a canary is sound──► passed
//	                               └──the canary is worse, or has crashed──► the version has failed
func (v *view) stage() int {
	if !v.isTrying() || v.rolloutIs(fsm.RolloutFailed) || v.group.Closed() {
		return 0
	}
	return v.rollout.NextShare()
}

// sizeStage gives the sides their numbers during a stage. The old side stays whole, so that
// going back takes no launch.
func (v *view) sizeStage(share int) {
	n := fsm.InstancesFor(share, v.group.Desired)
	if share < fsm.AllTraffic { // a size that goes up and down must not restart the measurement each time
		n = max(n, min(len(v.own.usable), fsm.InstancesFor(share, v.group.MaxSize)))
	}
	if v.rolloutIs(fsm.RolloutPaused) && v.traffic.Share != share {
		n = min(n, max(v.rollout.Step, v.neededOnTrial()))
	}
	v.own.want, v.own.keep = n, n
	v.old.want = max(v.group.Desired, 1)
	v.old.keep = v.old.want
}

// sizeBaseline gives each canary an old instance that is as fresh.
func (v *view) sizeBaseline() {
	b := &v.baseline
	b.release, b.template, b.launched, b.backoff = v.old.release, v.old.template, v.old.launched, v.old.backoff
	switch share := v.stage(); {
	case share > 0 && share < fsm.AllTraffic:
		b.want, b.keep = v.own.want, v.own.want
	case share > 0: // the last step's share lasts until the switch
		if b.want = v.neededOnTrial(); b.want > 0 {
			b.keep = max(b.want, len(b.usable))
		}
	}
	b.keep = max(b.keep, v.group.Desired-count(v.mainSide().usable, serves))
}

// neededOnTrial is how many canaries, and how many instances of the baseline, their present share needs.
func (v *view) neededOnTrial() int {
	if !v.traffic.IsJudged() || v.stage() == 0 {
		return 0
	}
	return fsm.InstancesFor(v.traffic.Share, v.group.Desired)
}

// retireSpares drains the leaving instances outside the main pool, so that they take none of its room or
// budget. Those that a share needs stay until their replacements serve, if a surge leaves room for these.
func (v *view) retireSpares() {
	cause := v.leaveCause()
	serving := [fsm.NumPools]int{fsm.PoolCanary: count(v.own.usable, serves), fsm.PoolBaseline: count(v.baseline.usable, serves)}
	var main, spare []*fsm.Instance
	for _, i := range v.leaving {
		switch pool := v.traffic.PoolOf(i); {
		case pool == v.traffic.Main():
			main = append(main, i)
		case serves(i) && serving[pool] < v.neededOnTrial() && v.surge() > 0:
			serving[pool]++
			v.lingering++
		default:
			spare = append(spare, i)
		}
	}
	v.leaving = main
	v.stop(spare, cause)
}

// coldUntil returns when the canaries that lack an equally fresh instance in the baseline have served
// for the time of a step; zero if there are none.
func (v *view) coldUntil() (until time.Time) {
	for _, c := range those(v.own.usable, serves) {
		isAsFresh := func(i *fsm.Instance) bool { return !i.HealthyAt.Before(c.LaunchedAt) }
		if count(v.own.usable, isAsFresh) > count(v.baseline.usable, isAsFresh) {
			until = later(until, c.HealthyAt.Add(v.group.Update.StageTime(v.traffic.Share)))
		}
	}
	return until
}

// mainSide returns the side that must be able to carry all traffic of a split.
func (v *view) mainSide() *side {
	if v.traffic.Main() == fsm.PoolCanary || v.rolloutIs(fsm.RolloutRollingBack) {
		return &v.own
	}
	return &v.old
}

// isOnTrial reports whether an instance is a canary or of its baseline.
func (v *view) isOnTrial(i *fsm.Instance) bool { return v.traffic.PoolOf(i) != fsm.PoolStable }

// lacking says which instances the stage still waits for, or "".
func (v *view) lacking() string {
	ready := count(v.own.usable, serves)
	if v.stage() == fsm.AllTraffic {
		ready = count(v.own.usable, v.baked)
	}
	if ready < max(v.own.want, 1) {
		return fmt.Sprintf("%d of %d new instances are ready", ready, max(v.own.want, 1))
	}
	if ready = count(v.baseline.usable, serves); ready < v.baseline.want {
		return fmt.Sprintf("%d of %d baseline instances of %s are ready", ready, v.baseline.want, v.rollout.FromName())
	}
	return ""
}

// judge returns what the measurement says of the canaries. A measurement is spoiled once an instance
// on trial has come or gone, or its node was silent: those errors and cold starts are not the version's.
func (v *view) judge() (verdict canary.Verdict, spoiled bool) {
	if !v.traffic.IsJudged() {
		return verdict, false
	}
	e := v.Evidence[v.group.Name]
	known := e != nil && e.Split == v.traffic
	for _, i := range those(v.all, v.isOnTrial) {
		switch {
		case i.HealthyAt.IsZero():
		case later(i.HealthyAt, i.Since).After(v.traffic.Since):
			return canary.Verdict{Reason: "restarting the measurement because an instance was added or removed"}, true
		case known && i.State.Active() && !slices.Contains(e.Nodes, i.Node):
			return canary.Verdict{Reason: fmt.Sprintf("restarting the measurement because node %s is not responding", i.Node)}, true
		}
	}
	if !known {
		return canary.Verdict{Canary: v.rollout.Canary, Baseline: v.rollout.Baseline}, false
	}
	verdict = canary.Judge(&e.Tally, v.rollout.FromName())
	switch warm := v.coldUntil(); {
	case verdict.Canary.Requests < v.rollout.Canary.Requests:
		return v.withholdVerdict(e)
	case verdict.Outcome != canary.Slow:
	case v.traffic.Since.Before(warm):
		verdict.Outcome, verdict.Reason = canary.Undecided, "slower so far, but a canary may still be warming up"
		return verdict, !v.wakeAt(warm)
	case v.wakeAt(v.traffic.Since.Add(minSlowTime)):
		verdict.Outcome, verdict.Reason = canary.Undecided, "slower so far, but this may be a brief stall"
	}
	return verdict, false
}

// withholdVerdict stands in for the judge when the proxies report fewer requests than the rollout has
// recorded. The missing counts may be those that accuse the canary, or excuse it. A silent node
// may bring them back; otherwise the measurement is spoiled.
func (v *view) withholdVerdict(e *Evidence) (verdict canary.Verdict, spoiled bool) {
	for name, n := range v.fleet.state.Nodes.All() {
		if n.State != fsm.NodeStateDown && !slices.Contains(e.Nodes, name) {
			reason := fmt.Sprintf("request counts are incomplete because node %s is not responding", name)
			return canary.Verdict{Reason: reason, Canary: v.rollout.Canary, Baseline: v.rollout.Baseline}, false
		}
	}
	return canary.Verdict{Reason: "restarting the measurement because a node lost its request counts"}, true
}

// condemnCanary says why the canaries have failed, or "". It writes the measurement that shows it into p.
func (v *view) condemnCanary(p *fsm.RolloutProgress) string {
	if !v.traffic.IsJudged() {
		return ""
	}
	crashed := those(v.all, func(i *fsm.Instance) bool {
		return i.State == fsm.Failed && !i.NodeFault && !i.HealthyAt.IsZero() && !i.Since.Before(v.traffic.Since)
	})
	if len(crashed) > 0 && !slices.ContainsFunc(crashed, v.outdated) {
		return "a canary crashed: " + cmp.Or(crashed[0].Reason, "reason unknown")
	}
	verdict, _ := v.judge()
	isFair := v.traffic.Share == v.stage() && v.lacking() == ""
	if verdict.Outcome != canary.Failing && (verdict.Outcome != canary.Slow || !isFair) {
		return ""
	}
	p.Canary, p.Baseline = verdict.Canary, verdict.Baseline
	return verdict.Reason
}

// advanceStage sets the share of a stage, passes the stage, or says what it waits for. It reports
// whether the proxies are to measure anew.
func (v *view) advanceStage(p *fsm.RolloutProgress) (remeasure bool) {
	share := v.stage()
	verdict, spoiled := v.judge()
	if n, was := verdict.Canary.Requests, p.Canary.Requests; n < was || n > was+was/20 { // a long step must not write every second
		p.Canary, p.Baseline = verdict.Canary, verdict.Baseline
	}
	p.Waiting = v.lacking()
	lasts := v.group.Update.StageTime(share)
	switch early := v.wakeAt(v.traffic.Since.Add(lasts)); {
	case v.rolloutIs(fsm.RolloutPaused):
		p.Waiting = ""
	case p.Waiting != "":
		if protected, _ := v.awaitedProtection(); protected != "" { // it may take the room
			p.Waiting += "; " + protected
		}
	case p.Share != share:
		p.Share, p.Canary, p.Baseline = share, fsm.Measurement{}, fsm.Measurement{}
	case share < fsm.AllTraffic && verdict.Outcome != canary.Sound && v.fleet.state.Maintenances.Has(v.group.Name):
		p.Waiting = "the group is in maintenance, so the canary gets no requests; end the maintenance, or promote"
	case share < fsm.AllTraffic && verdict.Outcome != canary.Sound && v.routesByShard(): // the route was added during the rollout
		p.Waiting = "the group routes by shard, so the canary gets no requests; promote"
	case share < fsm.AllTraffic && verdict.Outcome != canary.Sound:
		p.Waiting = cmp.Or(verdict.Reason, v.rollout.Waiting) // until the proxies have reported
	case early && share < fsm.AllTraffic:
		p.Waiting = fmt.Sprintf("no regression so far; the step lasts %s", lasts)
	case early:
		p.Waiting = fmt.Sprintf("keeping the instances of %s for %s", v.rollout.FromName(), lasts)
	default:
		p.Passed++
	}
	return spoiled
}

// routesByShard reports whether requests go only to the owners of shards. Canaries and a watch's control own none.
func (v *view) routesByShard() bool {
	return v.group.Service != nil && v.group.Service.RouteByShard != nil
}

// stageObstacle says why a stage has stalled, or "".
func (v *view) stageObstacle(waiting string) string {
	deadline := v.group.Update.DeadlineOrDefault()
	allowed := v.bake() + deadline
	if v.traffic.Share == v.stage() {
		allowed += v.group.Update.StageTime(v.stage())
	}
	switch {
	case waiting == "":
		return ""
	case v.lacking() != "" && v.out.Placement.Unplaced > 0 && len(v.ending)+v.out.Launches+len(v.Avoid) == 0 && !v.awaitsCapacity():
		return v.out.Placement.Reason + "; canary and blue/green rollouts need spare capacity alongside the old instances"
	case v.wakeAt(v.rollout.ProgressAt.Add(allowed)):
		return ""
	}
	return strings.TrimSuffix(fmt.Sprintf("no progress for %s: %s; %s", deadline, waiting, cmp.Or(v.own.backoff.Reason, v.old.backoff.Reason)), "; ")
}

// awaitedProtection says which protected instance keeps the rollout from going on, or "", and
// whether its protection has no end.
func (v *view) awaitedProtection() (text string, endless bool) {
	var awaited []*fsm.Instance
	for _, s := range []*side{&v.old, &v.baseline} {
		if len(s.usable) > s.keep {
			awaited = append(awaited, those(s.usable, v.outdated)...)
		}
	}
	var end time.Time
	for _, i := range those(awaited, v.isProtected) {
		if i.Protection.Until.IsZero() {
			return fmt.Sprintf("instance %s is protected indefinitely; to remove the protection: paceline instance unprotect %[1]s", i.ID), true
		}
		if i.Protection.Until.After(end) {
			end = i.Protection.Until
			text = fmt.Sprintf("instance %s is protected until %s UTC", i.ID, end.UTC().Format(time.DateTime))
		}
	}
	return text, false
}
