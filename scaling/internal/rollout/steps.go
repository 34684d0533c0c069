package rollout

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/canary"
	"github.com/pacelinehq/paceline/scaling/internal/capacity"
	"github.com/pacelinehq/paceline/scaling/internal/compare"
	"github.com/pacelinehq/paceline/scaling/internal/group"
	"github.com/pacelinehq/paceline/scaling/internal/instance"
	"github.com/pacelinehq/paceline/scaling/internal/reason"
)

// minSlowTime is how long a canary is measured before slowness counts against it.
const minSlowTime = 10 * time.Second

// StepShare returns the share of the traffic in the canary step or blue/green switch that the rollout has to pass next.
// It returns 0 if there is none.
//
//	launch ──all are ready──► share is set ──its time is over, and a canary is sound──► passed
//	                               └──the canary is worse, or has crashed──► the version has failed
func StepShare(g *group.Group) int {
	if !g.IsTrying() || g.RolloutIs(fsm.RolloutFailed) || g.Spec.Closed() {
		return 0
	}
	return g.Rollout.NextShare()
}

// CanariesNeeded returns how many canaries their present share of the traffic needs. The baseline needs as many.
func CanariesNeeded(g *group.Group) int {
	if !g.Traffic.IsJudged() || StepShare(g) == 0 {
		return 0
	}
	return fsm.InstancesFor(g.Traffic.Share, g.Spec.Desired)
}

// awaitedInstances says which instances the step still waits for, or returns "".
func awaitedInstances(g *group.Group) string {
	ready, wanted := g.Usable[own].Serving(), max(g.Want[own], 1)
	if StepShare(g) == fsm.AllTraffic { // a blue/green switch moves all traffic at once, so it waits for the bake
		ready = g.NumBaked()
	}
	if ready < wanted {
		return fmt.Sprintf("%d of %d new instances are ready", ready, wanted)
	}
	if ready = g.Usable[baseline].Serving(); ready < g.Want[baseline] {
		return fmt.Sprintf("%d of %d baseline instances of %s are ready", ready, g.Want[baseline], g.Rollout.FromName())
	}
	return ""
}

// judgement is the result of a canary step's measurement so far.
type judgement struct {
	canary.Verdict
	// isSpoiled is set if the proxies must measure anew.
	isSpoiled bool
	wake      time.Time
}

func spoiledBecause(cause string) judgement {
	return judgement{Reason: "restarting the measurement because " + cause, isSpoiled: true}
}

// undecided returns a judgement that repeats the figures in the rollout's row.
func undecided(g *group.Group, why string) judgement {
	return judgement{Reason: why, Canary: g.Rollout.Canary, Baseline: g.Rollout.Baseline}
}

// judge compares the canaries with the baseline. A measurement is spoiled once one of these instances has come or gone,
// or its node was silent, because the errors and cold starts that follow are not the version's fault.
func judge(g *group.Group) judgement {
	if !g.Traffic.IsJudged() {
		return judgement{}
	}

	e := g.Evidence[g.Spec.Name]
	hasCounts := e != nil && e.Split == g.Traffic // the proxies have reported on the present split
	for _, i := range g.Instances {
		switch {
		case g.Traffic.PoolOf(i) == fsm.PoolStable, i.HealthyAt.IsZero(): // it is not measured
		case compare.Later(i.HealthyAt, i.Since).After(g.Traffic.Since):
			return spoiledBecause("an instance was added or removed")
		case hasCounts && i.State.Active() && !slices.Contains(e.Nodes, i.Node):
			return spoiledBecause("node " + i.Node + " is not responding")
		}
	}
	if !hasCounts {
		return undecided(g, "")
	}

	v := canary.Judge(&e.Tally, g.Rollout.FromName())
	switch {
	case v.Canary.Requests < g.Rollout.Canary.Requests:
		return judgeIncomplete(g, e)
	case v.Outcome == canary.Slow:
		return judgeSlow(g, v)
	}
	return judgement{Verdict: v}
}

// judgeIncomplete withholds the verdict when the proxies report fewer requests than the rollout has recorded. The missing
// counts could accuse or excuse the canary. A silent node may bring them back; otherwise the measurement is spoiled.
func judgeIncomplete(g *group.Group, e *group.Evidence) judgement {
	for name, n := range g.State.Nodes.All() {
		if n.State != fsm.NodeStateDown && !slices.Contains(e.Nodes, name) {
			return undecided(g, fmt.Sprintf("request counts are incomplete because node %s is not responding", name))
		}
	}
	return spoiledBecause("a node lost its request counts")
}

// judgeSlow withholds the verdict on slow canaries until they are warm, and have been measured for minSlowTime. If they were
// cold when the measurement began, they are measured anew once they are warm.
func judgeSlow(g *group.Group, v canary.Verdict) judgement {
	if warm := warmAt(g); g.Traffic.Since.Before(warm) {
		v.Outcome, v.Reason = canary.Undecided, "slower so far, but a canary may still be warming up"
		return judgement{Verdict: v, isSpoiled: !g.Now.Before(warm), wake: g.IfAhead(warm)}
	}
	if end := g.Traffic.Since.Add(minSlowTime); g.Now.Before(end) {
		v.Outcome, v.Reason = canary.Undecided, "slower so far, but this may be a brief stall"
		return judgement{Verdict: v, wake: end}
	}
	return judgement{Verdict: v}
}

// warmAt returns when all cold canaries will have served for the time of a step, or zero if none is cold. A canary is cold
// if more canaries than baseline instances have become healthy since its launch, so that the comparison is unfair to it.
func warmAt(g *group.Group) (at time.Time) {
	for _, c := range g.Usable[own].Where(instance.Serves) {
		isAsFresh := func(i *fsm.Instance) bool { return !i.HealthyAt.Before(c.LaunchedAt) }
		if g.Usable[own].Count(isAsFresh) > g.Usable[baseline].Count(isAsFresh) {
			at = compare.Later(at, c.HealthyAt.Add(g.Spec.Update.StageTime(g.Traffic.Share)))
		}
	}
	return at
}

// canaryVerdict condemns canaries that crash while old instances do not, that fail requests, or that are slow although
// the step has all of its instances.
func canaryVerdict(g *group.Group) (v verdict, wake time.Time) {
	if !g.Traffic.IsJudged() {
		return v, wake
	}

	crashed := g.Instances.Where(func(i *fsm.Instance) bool {
		return i.State == fsm.Failed && !i.NodeFault && !i.HealthyAt.IsZero() && !i.Since.Before(g.Traffic.Since)
	})
	if len(crashed) > 0 && !crashed.Any(g.IsOutdated) {
		return verdict{reason: "a canary crashed: " + reason.OrUnknown(crashed[0].Reason)}, wake
	}

	j := judge(g)
	isFair := g.Traffic.Share == StepShare(g) && awaitedInstances(g) == ""
	if j.Outcome == canary.Failing || (j.Outcome == canary.Slow && isFair) {
		v = verdict{j.Reason, &figures{j.Canary, j.Baseline}}
	}
	return v, j.wake
}

// advanceStep adds the progress of a canary step or a blue/green switch to the command. It records the latest figures. Then
// it sets the step's share of the traffic, passes the step, or says what the step waits for.
func advanceStep(g *group.Group, c fsm.AdvanceRollout, placed capacity.Placement) (fsm.AdvanceRollout, stall) {
	j := judge(g)
	c.Remeasure = j.isSpoiled
	measured, recorded := j.Canary.Requests, c.Canary.Requests
	if measured < recorded || measured > recorded+recorded/20 { // record growth in steps of 5 %, not every second
		c.Canary, c.Baseline = j.Canary, j.Baseline
	}

	share := StepShare(g)
	lasts := g.Spec.Update.StageTime(share)
	end := g.IfAhead(g.Traffic.Since.Add(lasts))
	c.Waiting = awaitedInstances(g)
	switch {
	case g.RolloutIs(fsm.RolloutPaused):
		c.Waiting = ""
	case c.Waiting != "":
		if protected, _ := awaitedProtection(g); protected != "" { // it may use the capacity that the step needs
			c.Waiting += "; " + protected
		}
	case c.Share != share: // the instances are ready, so the step and its measurement begin
		c.Share, c.Canary, c.Baseline = share, fsm.Measurement{}, fsm.Measurement{}
	case share < fsm.AllTraffic && j.Outcome != canary.Sound:
		c.Waiting = awaitedVerdict(g, j)
	case !end.IsZero() && share < fsm.AllTraffic:
		c.Waiting = fmt.Sprintf("no regression so far; the step lasts %s", lasts)
	case !end.IsZero():
		c.Waiting = fmt.Sprintf("keeping the instances of %s for %s", g.Rollout.FromName(), lasts)
	default:
		c.Passed++
	}
	return c, stepStall(g, placed, c.Waiting).orAt(j.wake).orAt(end)
}

// awaitedVerdict says why the canaries are not known to be sound yet.
func awaitedVerdict(g *group.Group, j judgement) string {
	switch {
	case g.State.Maintenances.Has(g.Spec.Name):
		return "the group is in maintenance, so the canary gets no requests; end the maintenance, or promote"
	case g.RoutesByShard(): // the route was added during the rollout
		return "the group routes by shard, so the canary gets no requests; promote"
	}
	return cmp.Or(j.Reason, g.Rollout.Waiting) // the last reason stays until the proxies have reported
}

// stepStall says why a waiting step has stalled: its instances find no node, or its deadline has passed. waiting says what
// the step waits for, or is "".
func stepStall(g *group.Group, placed capacity.Placement, waiting string) stall {
	if waiting == "" {
		return stall{}
	}
	if awaitedInstances(g) != "" && lacksCapacity(g, placed) {
		return stall{reason: placed.Reason + "; canary and blue/green rollouts need spare capacity alongside the old instances"}
	}

	allowed := g.BakeTime() + g.Spec.Update.DeadlineOrDefault()
	if g.Traffic.Share == StepShare(g) { // the step has begun, and its own duration is no delay
		allowed += g.Spec.Update.StageTime(g.Traffic.Share)
	}
	lastFailure := cmp.Or(g.Sources[own].Backoff.Reason, g.Sources[old].Backoff.Reason)
	return stallAfter(g, g.Rollout.ProgressAt.Add(allowed), strings.TrimSuffix(waiting+"; "+lastFailure, "; "))
}
