package rollout

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/phrase"
	"github.com/pacelinehq/paceline/scaling/internal/budget"
	"github.com/pacelinehq/paceline/scaling/internal/capacity"
	"github.com/pacelinehq/paceline/scaling/internal/compare"
	"github.com/pacelinehq/paceline/scaling/internal/group"
	"github.com/pacelinehq/paceline/scaling/internal/instance"
)

// stall says why a rollout has stalled. If its reason is "", the rollout has not stalled, and wake is its deadline or zero.
type stall struct {
	reason string
	wake   time.Time
}

// orAt returns the stall with the earlier of its own wake time and another one.
func (s stall) orAt(wake time.Time) stall { return stall{s.reason, compare.Sooner(s.wake, wake)} }

// stallAfter reports a stall once a deadline has passed, and waits until then. awaited says what the rollout waits for.
func stallAfter(g *group.Group, deadline time.Time, awaited string) stall {
	if g.Now.Before(deadline) {
		return stall{wake: deadline}
	}
	return stall{reason: fmt.Sprintf("no progress for %s: %s", g.Spec.Update.DeadlineOrDefault(), awaited)}
}

// Advance records the progress of a rollout that goes on, and whether it has stalled. placed has this pass's launches.
func Advance(g *group.Group, placed capacity.Placement) group.Progress {
	if g.Rollout == nil || g.RolloutIs(fsm.RolloutFailed) {
		return group.Progress{}
	}
	if end := concludeBelowDesired(g); end.Command != nil {
		return end
	}

	c := command(g, g.Rollout.RolloutProgress)
	c.Excuse = OldIsIll(g) && len(badLaunches(g)) > 0 // failures during an outage do not count against the version
	var s stall
	switch turn := awaitedTurn(g); {
	case turn != "": // the deadline does not run
		c.Waiting = turn
	case waitsOnVolumes(g, placed):
		c, s = advanceOnVolumes(g, c, placed)
	case StepShare(g) > 0:
		c, s = advanceStep(g, c, placed)
	case g.ShardWait != "":
		c, s = advanceOnShards(g, c)
	default:
		c, s = advanceReplacing(g, c, placed)
	}

	// A rollback keeps its state when it stalls, and a paused rollout records no stall.
	obstacle := strings.ToValidUTF8(s.reason, "?") // or the stored text would never equal the proposed one
	switch c.State {
	case fsm.RolloutRollingBack:
		c.Stuck = obstacle
	case fsm.RolloutRunning, fsm.RolloutStalled:
		c.State, c.Step, c.Outcome = fsm.RolloutRunning, g.Want[own], obstacle
		if obstacle != "" {
			c.State = fsm.RolloutStalled
		} else if g.RolloutIs(fsm.RolloutStalled) { // it goes on by itself, so no user has waived the comparison
			c.HandBack.IsLast = false
		}
	}

	hasNews := c.Excuse || c.Remeasure || c.RolloutProgress != g.Rollout.RolloutProgress
	if !hasNews {
		return group.Progress{Wake: s.wake}
	}
	return group.Progress{Command: c, Wake: s.wake}
}

// awaitedTurn says what the stop of a member's old instance waits for in its set, or returns "".
func awaitedTurn(g *group.Group) string {
	if g.Spec.Set == "" || len(g.Usable[old]) <= g.Keep[old] {
		return ""
	}
	wait, _ := g.TurnWait(g.Usable[old][0])
	return wait
}

// advanceReplacing adds the progress of a rolling update to the command: how many instances are replaced, and which
// protected instance or traffic check the rollout waits for. It also says whether the rollout has stalled.
func advanceReplacing(g *group.Group, c fsm.AdvanceRollout, placed capacity.Placement) (_ fsm.AdvanceRollout, s stall) {
	progressAt := g.Rollout.ProgressAt
	if c.State == fsm.RolloutRollingBack { // a rollback records no count, so each instance that starts is its progress
		for _, i := range g.Usable[own].Where(instance.Serves) {
			progressAt = compare.Later(progressAt, i.Since)
		}
	} else if baked := g.NumBaked(); baked > c.Replaced {
		c.Replaced, progressAt = baked, g.Now
		c.HandBack.Count = 0
	}

	wait, isEndless := awaitedProtection(g)
	c.Waiting = wait
	switch {
	case isEndless:
		s.reason = wait
	case wait == "" && g.Usable[own].Where(g.AwaitsTrafficCheck).Any(g.IsPastBakeTime):
		c.Waiting, s = trafficCheckWait(g, progressAt)
	case wait == "" && g.Rollout.Waiting == "": // the deadline begins anew after a wait
		s = replacingStall(g, placed, progressAt)
	}
	return c, s.orAt(g.NextBake(own))
}

// trafficCheckWait describes the wait for a new instance's traffic check. Only a wait without an end can stall.
func trafficCheckWait(g *group.Group, progressAt time.Time) (wait string, s stall) {
	if end := g.TrafficCheckEnd; !end.IsZero() {
		return fmt.Sprintf("%s, until %s UTC at most", awaitsTrafficCheck, end.UTC().Format(time.DateTime)), s
	}

	deadline := progressAt.Add(g.BakeTime() + g.Spec.Update.DeadlineOrDefault())
	const advice = "; fix the program or its check, and deploy again. If it can pass only after the old instances have stopped, set --max-unavailable to the group's size"
	return awaitsTrafficCheck, stallAfter(g, deadline, awaitsTrafficCheck+advice)
}

// replacingStall says why a rollout that replaces instances has stalled. progressAt is when it last made progress.
func replacingStall(g *group.Group, placed capacity.Placement, progressAt time.Time) stall {
	deadline := progressAt.Add(g.BakeTime() + g.Spec.Update.DeadlineOrDefault())
	failure, faults := launchVerdict(g, placed.Nodes), nodeFaults(g)
	switch {
	case cannotTry(g) && g.Spec.EveryNode:
		return stall{reason: capacity.NoEligibleNode(g.Spec)}
	case budget.TerminationObstacle(g) != "":
		return stall{reason: budget.TerminationObstacle(g)}
	case cannotTry(g):
		return stall{reason: "the version cannot be tested while maxSize is 0; to test it: paceline group update " + g.Spec.Name + " --max 1"}
	case g.NumBaked() >= g.Keep[own]: // only the old instances' end is awaited, for as long as their template allows
		if late := g.Ending.Where(g.IsOutdated).Where(g.IsOverdue); len(late) > 0 {
			return stall{reason: fmt.Sprintf("instance %s is not stopping; check the log of node %s", late[0].ID, late[0].Node)}
		}
		return stall{}
	case g.NumBaked() == len(g.Usable[own]) && lacksCapacity(g, placed):
		if g.ExpectsNode != nil && g.ExpectsNode(g.State, g.Spec.Name) && g.Now.Before(deadline) { // a pool will add a node
			return stall{wake: deadline}
		}
		advice, wake := capacityAdvice(g)
		return stall{placed.Reason + advice, wake}
	case failure != "":
		return stall{reason: failure}
	case len(faults) >= EnoughFailures && !canRunElsewhere(g, faults, placed.Nodes):
		// If nodes share a machine, an old instance on another node may hold the port. Only a failed launch shows that.
		hasFixedPort := capacity.FixedPort(g.Sources[own].Template) != 0
		return stall{reason: "no node can start it: " + faults[len(faults)-1].Reason + stopFirstAdvice(g, hasFixedPort)}
	case OldIsIll(g):
		return stallAfter(g, deadline, IllAsWell)
	}
	return stallAfter(g, deadline, cmp.Or(g.Sources[own].Backoff.Reason, "new instances are not healthy yet"))
}

// nodeFaults returns the new instances that failed by their node's fault, since the last launch that has worked.
func nodeFaults(g *group.Group) (faults instance.List) {
	for _, i := range g.Sources[own].Launched {
		if i.Serves() {
			faults = nil
		} else if i.NodeFault && g.IsJudged(i) {
			faults = append(faults, i)
		}
	}
	return faults
}

// lacksCapacity reports whether a launch found no node, and no stop, launch, reservation or silent node may change that.
func lacksCapacity(g *group.Group, placed capacity.Placement) bool {
	return placed.Unplaced > 0 && len(g.Ending)+g.Launching == 0 && !hasReservations(g) && !g.HasSilentNodes()
}

// hasReservations reports whether a launch of the rollout has its capacity, and only waits for a stop or a back-off.
func hasReservations(g *group.Group) bool {
	claims := g.Ledger.ClaimsOf(g.Spec.Name)
	return claims.Sides[own].Len()+claims.Sides[baseline].Len() > 0
}

// awaitedProtection describes the protected old instance that the rollout waits for longest, or returns "". isEndless is set
// if its protection never expires.
func awaitedProtection(g *group.Group) (text string, isEndless bool) {
	var awaited instance.List
	for _, s := range []group.Side{old, baseline} {
		if len(g.Usable[s]) > g.Keep[s] {
			awaited = append(awaited, g.Usable[s].Where(g.IsOutdated).Where(g.IsProtected)...)
		}
	}

	var end time.Time
	for _, i := range awaited {
		p := g.Protections[i]
		if p.Until.IsZero() {
			return fmt.Sprintf("%s indefinitely; %s", phrase.Protected(i.ID), p.Remedy), true
		}
		if p.Until.After(end) {
			end = p.Until
			text = fmt.Sprintf("%s until %s UTC", phrase.Protected(i.ID), end.UTC().Format(time.DateTime))
		}
	}
	return text, false
}

// capacityAdvice returns the remedy for a rollout that finds no node, as a clause to follow the placement's reason.
func capacityAdvice(g *group.Group) (advice string, wake time.Time) {
	switch {
	case g.Spec.EveryNode:
		fitsAlone := slices.ContainsFunc(g.Slots, func(s group.Slot) bool { return s.Own == nil && g.SlotObstacle(&s, own) == "" })
		return cmp.Or(stopFirstAdvice(g, fitsAlone), "; repair these nodes, or leave them out with --node-label"), time.Time{}
	case g.Volumes.Exist() && g.StopsFirst():
		return "", time.Time{}
	case g.Volumes.Exist():
		remedy := "paceline group update " + g.Spec.Name + " --max-surge 0 --max-unavailable 1"
		return "an overlap needs capacity for two instances on the node of the volumes; to stop the old one first: " + remedy, time.Time{}
	}

	needed, wake := unavailableNeeded(g)
	if needed > g.Spec.Update.MaxUnavailable {
		return unavailableAdvice(g, needed), wake
	}
	fits, faultWake := fitsInPlace(g, g.Spec.Desired)
	present := len(g.Usable[old]) + len(g.Usable[own])
	return shrinkAdvice(g, min(fits, present)), compare.Sooner(wake, faultWake)
}

// shrinkAdvice tells the user to shrink the group to a size that fits. Unless a rollout has a [BaseSize], missing instances
// count against maxUnavailable, so a group that is too large for the fleet would never stop an old instance.
func shrinkAdvice(g *group.Group, size int) string {
	if size == 0 || size >= g.Spec.Desired { // shrinking would not help
		return stopFirstAdvice(g, size > 0)
	}

	command := "paceline group update " + g.Spec.Name
	if g.Spec.MinSize > size {
		command += fmt.Sprintf(" --min %d", size)
	}
	command += fmt.Sprintf(" --max %d", size)
	if g.Spec.Update.MaxUnavailable == 0 {
		command += " --max-unavailable 1"
	}
	return fmt.Sprintf("; add nodes, or shrink the group from %d to what fits: %s", g.Spec.Desired, command)
}

// stopFirstAdvice tells the user to let an old instance stop before a new one starts, if that helps and is not allowed yet.
func stopFirstAdvice(g *group.Group, helps bool) string {
	if !helps || g.Spec.Update.MaxUnavailable > 0 || len(g.Usable[old]) == 0 {
		return ""
	}
	return unavailableAdvice(g, 1)
}

func unavailableAdvice(g *group.Group, n int) string {
	return fmt.Sprintf("; to stop an old instance first: paceline group update %s --max-unavailable %d", g.Spec.Name, n)
}
