package group

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/scaling/internal/capacity"
	"github.com/pacelinehq/paceline/scaling/internal/compare"
	"github.com/pacelinehq/paceline/scaling/internal/instance"
	"github.com/pacelinehq/paceline/scaling/internal/reason"
)

// Roster sorts a group's instances by their use, as if the earlier decisions of the pass had been carried out.
type Roster struct {
	// Usable has, by side, the instances that the group can count on now or soon.
	Usable [NumSides]instance.List
	// Leaving instances are active but must be replaced. Ending ones drain or stop. Ended ones are only rows.
	Leaving, Ending, Ended instance.List
	// Launching counts the instances that this pass launches.
	Launching int
	// Lingering counts the canaries and baseline instances that must be replaced, but stay for their share of the traffic.
	Lingering int
	// Slots are the eligible nodes of an every-node group. Surplus are its leaving instances that have no slot.
	Slots   []Slot
	Surplus instance.List
}

// NumUsable returns the number of usable instances of all sides, including this pass's launches.
func (r *Roster) NumUsable() int {
	return len(r.Usable[Own]) + len(r.Usable[Old]) + len(r.Usable[Baseline]) + r.Launching
}

// NumActive returns the number of instances that are planned, starting or running.
func (r *Roster) NumActive() int { return r.NumUsable() + len(r.Leaving) + r.Lingering }

// Active returns the usable and the leaving instances.
func (r *Roster) Active() instance.List {
	return slices.Concat(r.Usable[Own], r.Usable[Old], r.Usable[Baseline], r.Leaving)
}

// LeaveCause says why the leaving instances are replaced.
func (r *Roster) LeaveCause() string {
	repairs := r.Usable[Own].Where(func(i *fsm.Instance) bool { return i.Repair > 0 })

	var nodes, causes []string
	for _, i := range r.Leaving {
		switch {
		case instance.IsSick(i):
		case repairs.Any(func(successor *fsm.Instance) bool { return successor.Moves == i.ID }):
			causes = append(causes, "replaces instance "+i.ID+", which fails its requests")
		case !slices.Contains(nodes, i.Node):
			nodes = append(nodes, i.Node)
		}
	}
	if unhealthy := r.Leaving.Count(instance.IsSick); unhealthy > 0 {
		causes = append(causes, "replaces "+format.Count(unhealthy, "unhealthy instance"))
	}
	if len(nodes) > 0 {
		causes = append(causes, "moves instances off "+reason.List(nodes))
	}
	return strings.Join(causes, " and ")
}

// Slot is one eligible node of an every-node group, with the group's instances on it.
type Slot struct {
	Node *capacity.Node
	// Own and Old are the usable instances of these sides, and Unhealthy is an instance to replace. Each may be nil.
	Own, Old, Unhealthy *fsm.Instance
	// Surplus counts the further active instances on the node.
	Surplus int
	// IsEnding is set while an instance drains or stops here, and IsLaunching once this pass has chosen the node for a launch.
	IsEnding, IsLaunching bool
	// OwnFailures and OldFailures count the launches of each side that have failed here since one has worked.
	OwnFailures, OldFailures int
	// OldFailsSince is the time of the first of OldFailures, and LastStop is when an instance last began to end here.
	OldFailsSince, LastStop time.Time
}

// IsEmpty reports whether the node has no instance of the group, and gets none in this pass.
func (s *Slot) IsEmpty() bool {
	return s.Own == nil && s.Old == nil && s.Unhealthy == nil && !s.IsLaunching
}

// OldServes reports whether the node has a healthy old instance.
func (s *Slot) OldServes() bool { return s.Old != nil && s.Old.Serves() }

// Shares divides a group's size among its sides.
type Shares struct {
	// Each side launches until it has Want usable instances, and stops the instances beyond Keep.
	Want, Keep [NumSides]int
	// StandIns is the part of the old side's share that maxUnavailable would give up if a new instance fitted in its place.
	StandIns int
	// Early has the instances that count as baked although they still bake, because the rollout overlaps bakes.
	Early map[*fsm.Instance]bool
	// IsBaking is set if the rollout may not succeed yet, although all of its instances may count as baked.
	IsBaking bool
	// SuccessorObstacle says why the group's release could not start on its volumes after the old instance, or is "".
	SuccessorObstacle string
	// ShardWait says why an old instance stays until a new one has proven itself on its shards, or is "".
	ShardWait string
}

// Group is the input of a stage: one group at some point of a pass.
type Group struct {
	*Facts
	Roster
	Shares
	// IsSettled is set once the pass has nothing more to plan for the group's instances.
	IsSettled bool
}

// Missing returns how many instances a side lacks, as far as the surge allows. It is negative for a surplus.
func (g *Group) Missing(s Side) int {
	missing := g.Want[s] - len(g.Usable[s])
	if !g.Traffic.IsZero() { // while the traffic is split, no side can stand in for another
		return missing
	}

	mostUsable := max(g.Keep[Own], g.Spec.Desired+g.Surge()) // of all sides together
	return min(missing, mostUsable-g.NumUsable())
}

// MainSide returns the side that must be able to serve all requests while the traffic is split. That is the old side, until
// a blue/green switch or a rollback gives the traffic to the group's own release.
func (g *Group) MainSide() Side {
	if g.Traffic.Main() == fsm.PoolCanary || g.RolloutIs(fsm.RolloutRollingBack) {
		return Own
	}
	return Old
}

// ServingSince returns when a serving instance last became healthy.
func ServingSince(i *fsm.Instance) time.Time { return compare.Later(i.Since, i.HealthSince) }

// HasBaked reports whether an instance may replace an old one: it has been healthy for long enough, and can take its traffic.
func (g *Group) HasBaked(i *fsm.Instance) bool {
	return (g.IsPastBakeTime(i) && !g.AwaitsTrafficCheck(i)) || g.Early[i]
}

// IsPastBakeTime reports whether an instance has been healthy for the bake time.
func (g *Group) IsPastBakeTime(i *fsm.Instance) bool {
	return i.Serves() && !g.Now.Before(ServingSince(i).Add(g.BakeTime()))
}

// AwaitsTrafficCheck reports whether a new instance may replace no old one, because it fails its traffic check.
func (g *Group) AwaitsTrafficCheck(i *fsm.Instance) bool {
	return g.NeedsTrafficCheck && i.Traffic == fsm.CheckFailing
}

// NumBaked returns the number of usable instances of the group's release that have baked.
func (g *Group) NumBaked() int { return g.Usable[Own].Count(g.HasBaked) }

// NextBake returns when the next instance of a side will have baked, or zero. A stage that counts baked instances wakes then.
func (g *Group) NextBake(s Side) (wake time.Time) {
	for _, i := range g.Usable[s] {
		if i.Serves() {
			wake = compare.Sooner(wake, g.IfAhead(ServingSince(i).Add(g.BakeTime())))
		}
		if g.AwaitsTrafficCheck(i) {
			wake = compare.Sooner(wake, g.TrafficCheckEnd)
		}
	}
	return wake
}

// SlotObstacle says why a slot's node could not run an instance of a side even without the group's present ones, or returns "".
func (g *Group) SlotObstacle(slot *Slot, s Side) string {
	t := g.Sources[s].Template
	if t == nil {
		return "does not have the template"
	}

	here := g.Instances.Where(func(i *fsm.Instance) bool { return i.Node == slot.Node.Name && !i.State.Terminal() })
	if g.StopsFirst() && here.Any(g.IsStuck) {
		return "is still stopping an instance"
	}
	free := g.Ledger.FreeWithout(slot.Node, here, t)
	return cmp.Or(g.Ledger.Barred(slot.Node, g.Spec, t), free.Lacks(t))
}
