// Package stops has the stages that choose instances to stop. To keep an instance from being stopped, give it a
// protection in package classify. A reason that holds only for scale-ins belongs in [Trim] instead. Trim also stops the
// own side's surplus in a rollout, so such a reason must check that the group is not updating.
package stops

import (
	"cmp"
	"fmt"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/internal/budget"
	"github.com/pacelinehq/paceline/scaling/internal/group"
	"github.com/pacelinehq/paceline/scaling/internal/instance"
	"github.com/pacelinehq/paceline/scaling/internal/rollout"
)

// ForMove stops a group's instances, even protected ones, while its volumes are frozen for the last copy of a move.
func ForMove(g *group.Group) group.Decision {
	d := group.Unchanged(g)
	if to := g.Volumes.FrozenFor(g.Usable[group.Old]); to != "" {
		d.Stop(g.Active(), cmp.Or(g.Volumes.Wait(), "its volumes are moving to node "+to))
	}
	return d
}

// ForDrain stops the instance of a set's member on a draining node. It does not wait for a replacement, because the other
// members do the work meanwhile.
func ForDrain(g *group.Group) group.Decision {
	d := group.Unchanged(g)
	for _, i := range g.Active().Where(g.IsOnDrainingNode) {
		d.Stop(instance.List{i}, fmt.Sprintf("node %s is drained", i.Node))
	}
	return d
}

// ForDeletion stops all instances of a group that is being deleted, and removes the group once it is empty.
func ForDeletion(g *group.Group) group.Decision {
	d := group.Unchanged(g)
	d.Stop(g.Active(), "the group was deleted")
	if len(d.After.Ending) == 0 && len(g.State.LivingRuns(g.Spec.Name)) == 0 {
		d.Propose(fsm.RemoveGroup{Group: g.Spec.Name})
	}
	return d
}

// Trim stops the usable instances that a side has beyond its share. Protected instances stay, but the group's own
// release is trimmed to the maximum size in any case.
func Trim(g *group.Group, s group.Side) group.Decision {
	d := group.Unchanged(g)
	if len(g.Usable[s]) <= g.Keep[s] {
		return d
	}

	protected := g.Usable[s].Where(g.IsProtected)
	for _, i := range protected {
		d.WakeAt(g.Protections[i].Until)
	}

	keepForProtection := len(protected)
	if s == group.Own || g.Spec.Closed() { // maxSize overrides protection
		keepForProtection = min(keepForProtection, g.Spec.MaxSize)
	}
	keep := max(g.Keep[s], keepForProtection)
	sparesProtected := len(protected) <= keep

	order, wake := trimOrder(g, s)
	d.WakeAt(wake)
	sorted := g.Usable[s].Sorted(order) // protected instances come last
	d.After.Usable[s] = sorted
	d.StopWith(sorted.First(len(sorted)-keep), fsm.StopInstances{Cause: trimCause(g, s), SpareProtected: sparesProtected})
	return d
}

// trimCause says why a side's surplus stops.
func trimCause(g *group.Group, s group.Side) string {
	switch s {
	case group.Old:
		return "replaced by " + g.Spec.Release().String()
	case group.Baseline:
		return "no longer needed as a canary baseline"
	}
	return fmt.Sprintf("scale-in: desired is %d", g.Spec.Desired)
}

// trimOrder returns the order in which a side's surplus stops, and when time alone changes that order.
func trimOrder(g *group.Group, s group.Side) (order instance.Order, wake time.Time) {
	if s == group.Old {
		return rollout.OldStopOrder(g)
	}
	if g.IsUpdating && len(g.Usable[s]) > 1 { // baked instances stop last
		wake = g.NextBake(s)
	}
	return g.StopOrder(s), wake
}

// Spares stops the leaving instances that a traffic split can spare: those outside its main pool. They would otherwise use
// up the main pool's budget for replacements. A canary or baseline instance lingers until its replacement serves, if its
// share of the traffic needs it.
func Spares(g *group.Group) group.Decision {
	d := group.Unchanged(g)
	if len(g.Leaving) == 0 {
		return d
	}

	serving := [fsm.NumPools]int{fsm.PoolCanary: g.Usable[group.Own].Serving(), fsm.PoolBaseline: g.Usable[group.Baseline].Serving()}
	var main, spare instance.List
	for _, i := range g.Leaving {
		switch pool := g.Traffic.PoolOf(i); {
		case pool == g.Traffic.Main():
			main = append(main, i)
		case i.Serves() && serving[pool] < rollout.CanariesNeeded(g) && g.Surge() > 0:
			serving[pool]++
			d.After.Lingering++
		default:
			spare = append(spare, i)
		}
	}
	d.After.Leaving = main
	d.Stop(spare, g.LeaveCause())
	return d
}

// Replaced stops the leaving instances whose replacements are healthy, and those that the group's size no longer needs.
func Replaced(g *group.Group) group.Decision {
	d := group.Unchanged(g)
	d.WakeAt(budget.NextReady(g))
	if len(g.Leaving) == 0 {
		return d
	}

	cause := g.LeaveCause() + "; enough other instances are healthy"
	if !g.IsUpdating && len(g.Leaving) > g.Spec.Desired {
		cause = trimCause(g, group.Own)
	}

	kept, wake := budget.KeptForLink(g)
	d.WakeAt(wake)
	d.Stop(g.Leaving.Sorted(g.LeaveOrder).First(budget.Replaced(g)-kept), cause)
	return d
}
