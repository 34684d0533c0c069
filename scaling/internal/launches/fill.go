// Package launches has the stages that launch instances: [Fill] for a group that may use any node, [EveryNode] for a
// group with one instance on each node, and [Rebalance]. They also stop the instances that are in a launch's way.
package launches

import (
	"cmp"
	"fmt"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/scaling/internal/budget"
	"github.com/pacelinehq/paceline/scaling/internal/capacity"
	"github.com/pacelinehq/paceline/scaling/internal/compare"
	"github.com/pacelinehq/paceline/scaling/internal/group"
	"github.com/pacelinehq/paceline/scaling/internal/instance"
	"github.com/pacelinehq/paceline/scaling/internal/reason"
)

// Fill launches the instances that a side lacks, as far as its volumes, its budgets and the nodes allow. It stops leaving
// instances early if the launches would exceed the group's ceiling, or if an unhealthy instance holds the capacity.
func Fill(g *group.Group, s group.Side) group.Decision {
	d := group.Unchanged(g)
	source, missing := &g.Sources[s], g.Missing(s)
	if missing <= 0 || source.Template == nil || g.Volumes.MovingTo(fsm.MoveFrozen) != "" {
		return d
	}
	if obstacle := g.Volumes.LaunchObstacle(source.Release, source.Template); obstacle != "" {
		d.Placement = capacity.Placement{Unplaced: missing, Reason: obstacle}
		return d
	}

	allowance := budget.AfterBackoff(g, s, missing).WithinRepairPace(g, s).WithinLaunchRate(g)
	headroom := budget.Headroom(g, s)
	count := min(allowance.Launches, headroom+budget.EarlyStops(g, headroom))
	d.WakeAt(allowance.Wake)
	d.WakeAt(budget.OtherChecksDue(g))
	if count <= 0 {
		return d
	}

	p := place(g, s, count)
	placed, withoutStops := len(p.Nodes), max(headroom, 0)
	if placed > withoutStops {
		d.Add(stopEarly(g, placed-headroom))
		if g.StopsFirst() { // a later pass launches the others, once the stopped instances have terminated
			p.Nodes = p.Nodes[:withoutStops]
		}
	}
	if p.Unplaced > 0 {
		d.Add(stopSickForCapacity(d.After, source.Template))
	}
	d.Launch(s, p, launchCommand(g, s, placed, allowance.IsTrial))
	return d
}

// place chooses nodes for a side's instances, in the free capacity and in the capacity that is reserved for the side.
func place(g *group.Group, s group.Side, count int) capacity.Placement {
	source := &g.Sources[s]
	if s != group.Own { // each side spreads by itself, and the ledger begins with the counts of the own side
		g.Ledger.SpreadAmong(g.Spec.Name, g.Usable[s])
	}

	claim := &g.Ledger.ClaimsOf(g.Spec.Name).Sides[s]
	reserved := claim.Cancel()
	p := g.Ledger.Place(g.Spec, source.Template, count, g.Ledger.ShunFailures(source.Launched))
	claim.Renew(reserved, p.Nodes)

	claim.Unplaced = p.Unplaced
	if p.Unplaced > 0 {
		p.Reason = reason.Shorten(p.Reason + g.Ledger.ReservationText(g.Spec, claim, capacity.NeedOf(source.Template)))
	}
	return p
}

// stopEarly stops n leaving instances before their replacements are healthy. Instances on down nodes go last, because
// their stop adds no headroom.
func stopEarly(g *group.Group, n int) group.Decision {
	cause := fmt.Sprintf("%s; the group is at maxSize %d", g.LeaveCause(), g.Spec.MaxSize)
	if g.StopsFirst() {
		cause = fmt.Sprintf("%s; %s, the old instance stops first", g.LeaveCause(), budget.WhyStopsFirst(g))
	}

	d := group.Unchanged(g)
	d.After.Leaving = g.Leaving.Sorted(func(a, b *fsm.Instance) int {
		return cmp.Or(compare.FalseFirst(g.State.IsRetained(a), g.State.IsRetained(b)), g.LeaveOrder(a, b))
	})
	d.Stop(d.After.Leaving.First(n), cause)
	return d
}

// stopSickForCapacity stops one unhealthy instance whose replacement finds no node, if the replacement could then start on the
// instance's own node. A serving instance stays until there is capacity.
func stopSickForCapacity(g group.Group, t *fsm.Template) group.Decision {
	d := group.Unchanged(&g)
	if budget.Expendable(&g) == 0 || !budget.OtherChecksDue(&g).IsZero() {
		return d
	}

	blocking := g.Leaving.Where(func(i *fsm.Instance) bool {
		n := g.Ledger.Node(i.Node)
		return instance.IsSick(i) && n != nil && g.Ledger.Allows(g.Spec, n) && g.Ledger.Barred(n, g.Spec, t) == ""
	})
	d.Stop(blocking.First(1), "unhealthy, and its replacement needs the capacity")
	return d
}

// launchCommand begins the command for n launches of a side: it says why they happen, and whether they replace other instances.
func launchCommand(g *group.Group, s group.Side, n int, isTrial bool) fsm.LaunchInstances {
	c := fsm.LaunchInstances{Trial: isTrial, Replaces: true}
	switch b, ended := g.Sources[s].Backoff, lastUnexpectedEnd(g); {
	case isTrial:
		c.Cause = fmt.Sprintf("trial launch after %s in a row; last failure: %s", format.Count(b.Failures, "failure"), reason.OrUnknown(b.Reason))
	case s == group.Baseline:
		c.Cause, c.Replaces = "baseline for the canaries of "+g.Spec.Release().String(), false
	case s == group.Own && g.IsUpdating:
		c.Cause = "rolls out " + g.Spec.Release().String()
	case len(g.Leaving) > 0:
		c.Cause = g.LeaveCause()
	case ended != nil:
		c.Cause = fmt.Sprintf("replaces terminated instances; most recent (%s): %s", ended.State, reason.OrUnknown(ended.Reason))
	default:
		c.Cause, c.Replaces = fmt.Sprintf("desired is %d, %s missing", g.Spec.Desired, format.Count(n, "instance")), false
	}
	return c
}

// lastUnexpectedEnd returns the newest instance that has ended by itself since the group last got its size, or nil. In
// a group that stops first, a stopped instance counts too.
func lastUnexpectedEnd(g *group.Group) (newest *fsm.Instance) {
	sizedAt := compare.Later(g.Spec.CreatedAt, g.Spec.LastScaledAt)
	for _, i := range g.Ended {
		counts := i.State != fsm.Stopped || (g.StopsFirst() && !i.HasCompleted())
		if counts && i.Since.After(sizedAt) && (newest == nil || i.Since.After(newest.Since)) {
			newest = i
		}
	}
	return newest
}
