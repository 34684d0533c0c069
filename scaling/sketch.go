package scaling

import (
	"cmp"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/internal/capacity"
	"github.com/pacelinehq/paceline/scaling/internal/compare"
	"github.com/pacelinehq/paceline/scaling/internal/group"
)

// NotSelected is the obstacle that [Sketch.Fit] returns for a node that the group does not select.
const NotSelected = "does not have the group's zone or node labels"

// Demand is a number of equal instances, or runs, that need a node.
type Demand struct {
	Group    *fsm.Group
	Template *fsm.Template
	Count    int
	// IsRun is set for a run of the group.
	IsRun bool
}

// Sketch is a fleet in which nodes can be added and emptied, to see where [Place] would put instances. It shows the
// fleet once what is stopping has stopped, and with the instances of every-node groups on each node. It changes no
// state, and is used by one goroutine.
type Sketch struct {
	ledger    *capacity.Ledger
	missing   []Demand
	everyNode []Demand
	// movable is the work of each node that needs another node if this one goes.
	movable map[string][]Demand
	undo    []func()
}

// NewSketch reads a sketch from a state.
func NewSketch(s *fsm.State, now time.Time) *Sketch {
	pass := Planner{}.newPass(s, now)
	k := &Sketch{ledger: pass.Ledger, movable: map[string][]Demand{}}

	drafts := planAllStops(pass)
	slices.SortStableFunc(drafts, func(a, b *draft) int { // groups whose volumes have a node go first
		return compare.FalseFirst(a.After.Volumes.Node() == nil, b.After.Volumes.Node() == nil)
	})
	for _, d := range drafts {
		k.readInstances(&d.After)
	}
	for _, d := range drafts {
		if !d.After.Spec.Deleting {
			k.readMissing(d.After)
		}
	}
	return k
}

// readInstances frees the capacity of a group's instances that are on their way out, and notes the others as movable.
func (k *Sketch) readInstances(g *group.Group) {
	outgoing := map[*fsm.Instance]bool{}
	for _, i := range g.Ending {
		outgoing[i] = !g.IsStuck(i)
	}
	if !g.Spec.EveryNode {
		for _, i := range g.Leaving {
			outgoing[i] = !g.IsMisplaced(i) // a misplaced instance may never find a node
		}
	}

	for _, i := range k.ledger.Instances[g.Spec.Name] {
		n, t := k.ledger.Node(i.Node), k.ledger.Template(i.Release())
		switch {
		case n == nil || t == nil || i.State.Terminal():
		case outgoing[i]:
			n.Vacate(t)
		case i.State.Active() && !g.Spec.EveryNode:
			k.addMovable(i.Node, Demand{Group: g.Spec, Template: t, Count: 1})
		}
	}
}

// readMissing notes the runs and instances that a group lacks, even if a back-off or the launch rate holds them back.
func (k *Sketch) readMissing(g group.Group) {
	for _, r := range g.State.LivingRuns(g.Spec.Name) {
		t := k.ledger.TemplateOfRun(r)
		waitsForNode := r.First || r.IsScheduled()
		if t != nil && waitsForNode && g.State.MayPlace(r) {
			k.missing = append(k.missing, Demand{Group: g.Spec, Template: t, Count: 1, IsRun: true})
		}
	}

	if g.Spec.EveryNode {
		k.readEveryNode(&g)
		return
	}
	for s := range group.NumSides {
		if n, t := g.Missing(s), g.Sources[s].Template; n > 0 && t != nil {
			k.missing = append(k.missing, Demand{Group: g.Spec, Template: t, Count: n})
			g.Launching += n // the sides share the surge
		}
	}
}

// readEveryNode books the instances that an every-node group is about to launch, and remembers the group for nodes that are
// opened later.
func (k *Sketch) readEveryNode(g *group.Group) {
	t := g.Sources[group.Own].Template
	if t == nil {
		return
	}

	k.everyNode = append(k.everyNode, Demand{Group: g.Spec, Template: t, Count: 1})
	for _, s := range g.Slots {
		if s.IsEmpty() && s.Node.Fits(capacity.NeedOf(t)) {
			s.Node.Occupy(t)
		}
	}
}

// Missing returns the instances and runs that wait for a node, in the order in which they get capacity.
// Those of every-node groups are not among them.
func (k *Sketch) Missing() []Demand { return k.missing }

// Place reserves nodes for as much of a demand as fits, and returns how many instances are left.
func (k *Sketch) Place(d Demand) (unplaced int) {
	placement := k.ledger.Place(d.Group, d.Template, d.Count, capacity.ShunNone)

	one := d
	one.Count = 1
	for _, name := range placement.Nodes {
		k.addMovable(name, one)
	}

	k.undo = append(k.undo, func() {
		for _, name := range placement.Nodes {
			p := k.ledger.Node(name)
			p.Vacate(d.Template)
			p.Counts[d.Group.Name]--
			k.ledger.AddToZone(d.Group.Name, p.Zone, -1)
			k.addMovable(name, Demand{Group: d.Group, Template: d.Template, Count: -1, IsRun: d.IsRun})
		}
	})
	return placement.Unplaced
}

// addMovable adds to the work that needs another node if this one goes. It merges demands of the same group and template, so
// a negative count takes work away.
func (k *Sketch) addMovable(node string, d Demand) {
	list := k.movable[node]
	for n := range slices.Backward(list) {
		if list[n].Group == d.Group && list[n].Template == d.Template {
			list[n].Count += d.Count
			return
		}
	}
	k.movable[node] = append(list, d)
}

// Fit returns how many instances of a demand a pool's node would accept if it were opened. If none, it says why.
func (k *Sketch) Fit(n *fsm.Node, d Demand) (count int, obstacle string) {
	p := k.opened(n)
	if !k.ledger.Allows(d.Group, p) {
		return 0, NotSelected
	}
	obstacle = cmp.Or(k.ledger.Barred(p, d.Group, d.Template), p.Lacks(d.Template))
	if obstacle != "" {
		return 0, obstacle
	}
	return p.Holds(capacity.NeedOf(d.Template), d.Count), ""
}

// Open makes a pool's node ready: a new one, or one that is draining. It cannot be rolled back.
func (k *Sketch) Open(n *fsm.Node) { k.ledger.Put(k.opened(n)) }

// opened returns a copy of a pool's node as it would be if it were ready, with the instances that every-node groups would
// launch on it.
func (k *Sketch) opened(n *fsm.Node) *capacity.Node {
	ready := *n
	ready.State = fsm.NodeStateReady

	p := k.ledger.NewNode(&ready)
	if old := k.ledger.Node(n.Name); old != nil {
		p = old.Copy()
		p.Node = &ready
	}
	p.IsInPool = true

	for _, d := range k.everyNode {
		isEligible := d.Group.Allows(&ready) && slices.Contains(ready.Drivers, d.Template.Driver)
		if isEligible && p.Counts[d.Group.Name] == 0 && p.Fits(capacity.NeedOf(d.Template)) {
			p.Occupy(d.Template)
		}
	}
	return p
}

// Close keeps further instances off a node. Those that it has stay.
func (k *Sketch) Close(node string) {
	p := k.ledger.Node(node)
	before := p.Node
	draining := *before
	draining.State = fsm.NodeStateDraining

	p.Node = &draining
	k.undo = append(k.undo, func() { p.Node = before })
}

// Evacuate closes a node and places its instances on the others. It stops at the first that finds no node, and
// returns its group; nil if all have found one.
func (k *Sketch) Evacuate(node string) *fsm.Group {
	p := k.ledger.Node(node)
	wasReady := p.State == fsm.NodeStateReady
	k.Close(node)

	for _, d := range k.movable[node] {
		if d.Count == 0 { // its placement was rolled back
			continue
		}
		if wasReady { // only instances on ready nodes count in their zone
			k.ledger.AddToZone(d.Group.Name, p.Zone, -d.Count)
			k.undo = append(k.undo, func() { k.ledger.AddToZone(d.Group.Name, p.Zone, d.Count) })
		}
		if k.Place(d) > 0 {
			return d.Group
		}
	}
	return nil
}

// Checkpoint returns a function that takes back all later calls of Place, Close and Evacuate.
func (k *Sketch) Checkpoint() (rollBack func()) {
	mark := len(k.undo)
	return func() {
		for _, undo := range slices.Backward(k.undo[mark:]) {
			undo()
		}
		k.undo = k.undo[:mark]
	}
}

// Free calls yield for each node that accepts instances, with the capacity that it has left.
func (k *Sketch) Free(yield func(*fsm.Node, fsm.Resources) bool) {
	for _, p := range k.ledger.Nodes {
		if p.State == fsm.NodeStateReady && !yield(p.Node, p.Left()) {
			return
		}
	}
}

// FreeIfOpened returns the capacity that a pool's node would have left if it were opened.
func (k *Sketch) FreeIfOpened(n *fsm.Node) fsm.Resources { return k.opened(n).Left() }

// FreeShare returns the scarcer of a node's free resources, as a share of its capacity.
func (k *Sketch) FreeShare(node string) float64 { return k.ledger.Node(node).FreeShare() }
