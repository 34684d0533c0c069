// Package classify is the planner's first stage. It reads a group's facts from the state, and sorts its instances into
// a roster: usable, leaving, ending or ended. It also decides which instances are protected from being stopped.
package classify

import (
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/internal/compare"
	"github.com/pacelinehq/paceline/scaling/internal/group"
	"github.com/pacelinehq/paceline/scaling/internal/instance"
)

// volumePatience is how long an instance with volumes may time out or flap before it is replaced.
const volumePatience = 5 * time.Minute

// Group returns a group with its facts and its roster, but no shares yet. Time alone changes the result at wake.
func Group(pass *group.Pass, row *fsm.Group) (g group.Group, wake time.Time) {
	facts, factsWake := readFacts(pass, row)
	roster, rosterWake := sortInstances(facts)
	if row.EveryNode {
		roster = sortIntoSlots(facts, roster)
	}
	return group.Group{Facts: facts, Roster: roster}, compare.Sooner(factsWake, rosterWake)
}

// protectionOf lists the reasons not to stop an active instance. Scale-in, rollouts, rebalancing and displacement
// respect them all. A protected instance is still replaced if it [mustLeave], and stopped if its group is deleted.
func protectionOf(f *group.Facts, i *fsm.Instance) (p group.Protection, isProtected bool) {
	if i.Protection.InForce(f.Now) {
		return group.Protection{Until: i.Protection.Until, Remedy: "to remove the protection: paceline instance unprotect " + i.ID}, true
	}
	return group.Protection{}, false
}

// sortInstances puts each instance into one list of a roster.
func sortInstances(f *group.Facts) (r group.Roster, wake time.Time) {
	hasSuccessor := map[string]bool{} // by ID: rebalancing or a repair has launched an instance to take its place
	for _, i := range f.Instances {
		if i.Moves != "" && i.State.Active() && !instance.IsSick(i) && f.Ledger.IsReady(i.Node) {
			hasSuccessor[i.Moves] = true
		}
	}

	for _, i := range f.Instances {
		switch {
		case i.State.Terminal():
			r.Ended = append(r.Ended, i)
			continue
		case !i.State.Active():
			r.Ending = append(r.Ending, i)
			continue
		}

		leaves, graceEnd := mustLeave(f, i)
		wake = compare.Sooner(wake, graceEnd)
		if leaves || hasSuccessor[i.ID] {
			r.Leaving = append(r.Leaving, i)
		} else {
			side := sideOf(f, i)
			r.Usable[side] = append(r.Usable[side], i)
		}
	}
	return r, wake
}

// sideOf returns the side toward whose share a usable instance counts.
func sideOf(f *group.Facts, i *fsm.Instance) group.Side {
	switch {
	case f.Traffic.PoolOf(i) == fsm.PoolBaseline:
		return group.Baseline
	case f.IsOutdated(i):
		return group.Old
	}
	return group.Own
}

// mustLeave reports whether an active instance is to be replaced, because of its node or its health. If the instance
// is given some time first, graceEnd is the end of that time.
func mustLeave(f *group.Facts, i *fsm.Instance) (leaves bool, graceEnd time.Time) {
	if f.Volumes.Exist() { // no drain or node label moves it, and an unhealthy instance is better than none
		if !f.IsConfirmedSick(i) {
			return false, time.Time{}
		}
		graceEnd = RecoveryEnd(f, i)
		return graceEnd.IsZero() && f.Volumes.RestartObstacle(f.Instances) == "", graceEnd
	}

	hasLostNode := !f.Ledger.IsReady(i.Node)
	if hasLostNode {
		graceEnd = RestartEnd(f, i)
	}
	return (hasLostNode && graceEnd.IsZero()) || f.IsMisplaced(i) || f.IsConfirmedSick(i), graceEnd
}

// RecoveryEnd returns until when an unhealthy instance with volumes keeps its place, or zero if it does not. An instance
// that times out or flaps may only be slow. It still gets the requests, and its replacement would begin with an outage. A
// version on trial gets no such time, unless it is the group's first.
func RecoveryEnd(f *group.Facts, i *fsm.Instance) time.Time {
	mayBeSlow := i.HealthReason == fsm.HealthTimeout || i.HealthReason == fsm.HealthFlapping
	isNewVersion := isUnproven(f, i) && !f.Rollout.IsFirst()
	if !mayBeSlow || isNewVersion {
		return time.Time{}
	}
	return f.IfAhead(i.HealthSince.Add(volumePatience))
}

// RestartEnd returns until when an instance that still serves on a down node keeps its place, or zero if it does not. A node
// that announces its restart gets a grace period to return. Its instances wait that long, unless the wait could do harm.
func RestartEnd(f *group.Facts, i *fsm.Instance) time.Time {
	if !f.State.IsRetained(i) {
		return time.Time{}
	}

	n := f.Ledger.Node(i.Node)
	isRollingOut := f.Rollout != nil && !f.Rollout.IsFirst() // the instance would prove a version without any traffic
	mayFailUnnoticed := needsItsLinks(f, i) || !isCheckedByLeader(f, i)
	if n.Drained() || isRollingOut || mayFailUnnoticed || overloadsOthers(f) {
		return time.Time{}
	}
	return f.IfAhead(n.GraceUntil)
}

// overloadsOthers reports whether most of a service's instances are on down nodes, so that the few others get all requests.
func overloadsOthers(f *group.Facts) bool {
	retained := f.Instances.Count(f.State.IsRetained)
	others := f.Instances.Serving() - retained
	return f.Spec.Service != nil && others > 0 && retained > others
}

// isCheckedByLeader reports whether the leader, which probes the instances of down nodes, can repeat an instance's health
// check. For an exec or ttl check the probe only connects, which a hung instance accepts too.
func isCheckedByLeader(f *group.Facts, i *fsm.Instance) bool {
	t := f.Ledger.Template(i.Release())
	return t != nil && slices.Contains([]string{fsm.CheckHTTP, fsm.CheckTCP, fsm.CheckGRPC, fsm.CheckNone}, f.Spec.Check(t).Type)
}

// needsItsLinks reports whether an instance on a down node has links and still gets requests. Links go through the
// node's agent, so the instance may pass its checks and fail every request.
func needsItsLinks(f *group.Facts, i *fsm.Instance) bool {
	t := f.Ledger.Template(i.Release())
	if t == nil || len(t.Links) == 0 {
		return false
	}

	// The instance gets requests if sessions stick to it, or if no instance on another node can take them.
	isSticky := f.Spec.Service != nil && f.Spec.Service.Stickiness.Strategy == fsm.StickyTable
	servesInstead := func(other *fsm.Instance) bool { return other.Serves() && !f.State.IsOnDownNode(other) }
	return isSticky || !f.Instances.Any(servesInstead)
}
