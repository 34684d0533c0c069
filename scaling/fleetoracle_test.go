package scaling_test

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// The invariants of a full fleet.
const (
	minimumsAreMet  = "minimums are met"
	rolloutsProceed = "rollouts proceed"
	nothingMoves    = "nothing moves"
	stopsAreAllowed = "stops are allowed"
	nodesSuffice    = "nodes are not overcommitted"
)

// fleetOracle judges a fleet by the documented rules. It shares no code with the planner: it remembers
// losses as they happen, and tries every set of stops.
type fleetOracle struct {
	fleetCounts
	violations []string
	// states are those of the instances when they were last seen.
	states map[string]fsm.InstanceState
	// lost has, by group, the sizes of instances that have failed or were lost, and were not replaced. owed
	// is the same without those that the group has not wanted back at some time.
	lost, owed map[string][]instanceSize
}

// fleetCounts say what a simulation has exercised.
type fleetCounts struct {
	moves, displacements, equalDisplacements int
	// shortRollouts have ended below the desired size; belowMinimum and stalled count groups in settled fleets.
	shortRollouts, belowMinimum, stalled int
}

func (c *fleetCounts) add(o fleetCounts) {
	c.moves += o.moves
	c.displacements += o.displacements
	c.equalDisplacements += o.equalDisplacements
	c.shortRollouts += o.shortRollouts
	c.belowMinimum += o.belowMinimum
	c.stalled += o.stalled
}

type instanceSize struct {
	cpu    float64
	memory int64
	port   int
}

func sizeOf(s *fsm.State, r fsm.Release) (size instanceSize) {
	t, err := s.TemplateAt(r.Template, r.Version)
	if err != nil {
		return size
	}

	size = instanceSize{cpu: t.Resources.CPU, memory: t.Resources.MemoryMiB}
	if t.Networking != nil {
		size.port = t.Networking.Port
	}
	return size
}

func (a instanceSize) holds(b instanceSize) bool {
	return a.cpu >= b.cpu && a.memory >= b.memory && (b.port == 0 || a.port == b.port)
}

func instancesWhere(s *fsm.State, holds func(*fsm.Instance) bool) (list []*fsm.Instance) {
	for _, i := range s.Instances.All() {
		if holds(i) {
			list = append(list, i)
		}
	}
	return list
}

// fitsOn reports whether one more instance fits on a node without some others.
func fitsOn(s *fsm.State, n *fsm.Node, size instanceSize, without []*fsm.Instance) bool {
	for _, i := range s.Instances.All() {
		if i.Node != n.Name || i.State.Terminal() || slices.Contains(without, i) {
			continue
		}

		other := sizeOf(s, i.Release())
		size.cpu += other.cpu
		size.memory += other.memory
		if size.port != 0 && size.port == other.port {
			return false
		}
	}
	return size.cpu <= n.Resources.CPU && size.memory <= n.Resources.MemoryMiB
}

// findStops returns a node on which an instance of a group fits after an allowed set of stops, which may be empty; "" for none.
func findStops(s *fsm.State, g *fsm.Group, mayStop func(*fsm.Instance) bool, areAllowed func([]*fsm.Instance) bool) string {
	size := sizeOf(s, g.Release())
	for name, n := range s.Nodes.All() {
		here := instancesWhere(s, func(i *fsm.Instance) bool { return i.Node == name && i.Group == g.Name && i.State.Active() })
		if n.State != fsm.NodeStateReady || (g.EveryNode && len(here) > 0) {
			continue
		}

		list := instancesWhere(s, func(i *fsm.Instance) bool {
			return i.Node == name && i.State.Active() && i.Protection == nil && mayStop(i)
		})
		for bits := range 1 << len(list) {
			var stops []*fsm.Instance
			for k, i := range list {
				if bits>>k&1 == 1 {
					stops = append(stops, i)
				}
			}
			if areAllowed(stops) && fitsOn(s, n, size, stops) {
				return name
			}
		}
	}
	return ""
}

func (o *fleetOracle) violate(invariant, format string, args ...any) {
	o.violations = append(o.violations, invariant+": "+fmt.Sprintf(format, args...))
}

// observe notes the launches and losses since the last call.
func (o *fleetOracle) observe(s *fsm.State) {
	if o.states == nil {
		o.states, o.lost, o.owed = map[string]fsm.InstanceState{}, map[string][]instanceSize{}, map[string][]instanceSize{}
	}

	for id, i := range s.Instances.All() {
		was, isKnown := o.states[id]
		o.states[id] = i.State
		if !isKnown {
			o.moves++
			o.lost[i.Group] = o.lost[i.Group][min(1, len(o.lost[i.Group])):]
			o.owed[i.Group] = o.owed[i.Group][min(1, len(o.owed[i.Group])):]
		}
		if was != i.State && (i.State == fsm.Failed || i.State == fsm.Lost) {
			o.lost[i.Group] = append(o.lost[i.Group], sizeOf(s, i.Release()))
			if was.Active() {
				o.owed[i.Group] = append(o.owed[i.Group], sizeOf(s, i.Release()))
			}
		}
	}

	for name, g := range s.Groups.All() {
		_, active, _ := tally(s, name)
		o.owed[name] = o.owed[name][max(0, len(o.owed[name])-max(0, g.Desired-active)):]
	}
}

// checkPass checks what one plan has done.
func (o *fleetOracle) checkPass(before, after *fsm.State, now time.Time) {
	if before == after {
		return
	}

	for id, i := range after.Instances.All() {
		was, isOld := before.Instances.Get(id)
		if !isOld || !was.State.Active() || i.State.Active() {
			continue
		}

		o.moves++
		if i.DisplacedBy != "" {
			o.checkDisplacement(before, after, was, i.DisplacedBy, now)
		} else if was.Serves() {
			o.checkBudget(before, after, i.Group)
		}
	}

	for name, n := range after.Nodes.All() {
		if !fitsOn(after, n, instanceSize{}, nil) {
			o.violate(nodesSuffice, "node %s", name)
		}
	}
	for name, g := range after.Groups.All() {
		_, _, serving := tally(after, name)
		if before.ActiveRollout(name) != nil && after.ActiveRollout(name) == nil && serving < g.Desired {
			o.shortRollouts++
		}
	}
	o.observe(after)
}

func (o *fleetOracle) checkDisplacement(before, after *fsm.State, victim *fsm.Instance, by string, now time.Time) {
	o.displacements++
	owner, _ := before.Groups.Get(victim.Group)
	claimant, _ := before.Groups.Get(by)
	_, _, left := tally(after, owner.Name)
	if r := before.ActiveRollout(owner.Name); r != nil && left >= min(r.BaseSize, owner.Desired)-owner.Update.MaxUnavailable {
		// After the displacement, the group's own rollout may use what is left of maxUnavailable, even below the minimum.
		left += len(instancesWhere(after, func(i *fsm.Instance) bool {
			was, isOld := before.Instances.Get(i.ID)
			return i.Group == owner.Name && isOld && was.Serves() && strings.HasSuffix(i.Reason, "which needs its capacity")
		}))
	}
	kept := instancesWhere(after, func(i *fsm.Instance) bool {
		return i.Group == by && i.State.Active() && before.Instances.Has(i.ID)
	})
	if owner.Priority == claimant.Priority {
		o.equalDisplacements++
	}

	switch {
	case victim.Protection.InForce(now):
		o.violate(stopsAreAllowed, "%s is protected", victim.ID)
	case victim.Serves() && left < owner.MinSize:
		o.violate(stopsAreAllowed, "%s was displaced below its minimum", owner.Name)
	case len(kept) >= claimant.MinSize:
		o.violate(stopsAreAllowed, "%s displaces although it has its minimum", by)
	case owner.Priority > claimant.Priority, owner.Priority == claimant.Priority && len(o.lost[by]) == 0:
		o.violate(stopsAreAllowed, "%s has no right to displace %s", by, owner.Name)
	}
}

// checkBudget checks a group of which a plan has stopped a serving instance, and not for another group.
func (o *fleetOracle) checkBudget(before, after *fsm.State, group string) {
	g, _ := before.Groups.Get(group)
	r := before.ActiveRollout(group)
	if r == nil || r.BaseSize == 0 || g.Strategy().Surge(g.Desired) == 0 { // without a surge, a drain stops first
		return
	}

	left := instancesWhere(after, func(i *fsm.Instance) bool {
		was, isOld := before.Instances.Get(i.ID)
		return i.Group == group && isOld && was.Serves() && (i.Serves() || i.DisplacedBy != "")
	})
	if len(left) < min(r.BaseSize, g.Desired)-g.Update.MaxUnavailable {
		o.violate(stopsAreAllowed, "the rollout of %s has left %d serving", group, len(left))
	}
}

// checkSettled checks a fleet in which nothing is on its way.
func (o *fleetOracle) checkSettled(s *fsm.State, now time.Time) {
	for _, g := range s.Groups.All() {
		o.checkMinimum(s, g)
		o.checkRollout(s, g, now)
	}
}

func (o *fleetOracle) checkMinimum(s *fsm.State, g *fsm.Group) {
	_, active, _ := tally(s, g.Name)
	if active >= g.MinSize {
		return
	}

	o.belowMinimum++
	size := sizeOf(s, g.Release())
	isOwed := slices.ContainsFunc(o.owed[g.Name], func(lost instanceSize) bool { return lost.holds(size) })
	isOwed = isOwed && !g.EveryNode // its loss gives no claim on other nodes
	mayStop := func(i *fsm.Instance) bool {
		owner, _ := s.Groups.Get(i.Group)
		return owner.Priority < g.Priority || (owner.Priority == g.Priority && isOwed)
	}
	keepMinimums := func(stops []*fsm.Instance) bool {
		stopped := map[string]int{}
		for _, i := range stops {
			stopped[i.Group]++
			owner, _ := s.Groups.Get(i.Group)
			_, _, serving := tally(s, i.Group)
			if serving-stopped[i.Group] < owner.MinSize {
				return false
			}
		}
		return true
	}

	node := findStops(s, g, mayStop, keepMinimums)
	if node != "" {
		o.violate(minimumsAreMet, "%s has %d of %d, and would fit on %s", g.Name, active, g.MinSize, node)
	}
}

func (o *fleetOracle) checkRollout(s *fsm.State, g *fsm.Group, now time.Time) {
	r := s.ActiveRollout(g.Name)
	if r == nil || r.IsFirst() || r.State == fsm.RolloutFailed || g.EveryNode { // that one waits for its last node
		return
	}

	o.stalled++
	isOld := func(i *fsm.Instance) bool { return i.Group == g.Name && i.State.Active() && i.Release() != g.Release() }
	isPinned := func(i *fsm.Instance) bool { // by a protection, or on a drained node until there is capacity
		n, _ := s.Nodes.Get(i.Node)
		return i.Group == g.Name && i.State.Active() && (i.Protection.InForce(now) || n.State != fsm.NodeStateReady)
	}
	if len(instancesWhere(s, isPinned)) > 0 {
		return
	}

	_, _, serving := tally(s, g.Name)
	base := min(r.BaseSize, g.Desired)
	if serving >= g.Desired {
		base = g.Desired
	}
	if len(instancesWhere(s, isOld)) == 0 && serving >= max(1, base) {
		o.violate(rolloutsProceed, "%s has replaced all instances, but is %s", g.Name, r.State)
	}

	withinBudget := func(stops []*fsm.Instance) bool {
		return len(stops) == 0 || serving-len(stops) >= base-g.Update.MaxUnavailable
	}
	node := findStops(s, g, isOld, withinBudget)
	if node != "" {
		o.violate(rolloutsProceed, "%s is %s, and could go on on %s", g.Name, r.State, node)
	}
}
