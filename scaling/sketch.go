package scaling

import (
	"cmp"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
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
	fleet     *Fleet
	missing   []Demand
	everyNode []Demand
	// movable is the work of each node that needs another node if this one goes.
	movable map[string][]Demand
	undo    []func()
}

// NewSketch reads a sketch from a state.
func NewSketch(s *fsm.State, now time.Time) *Sketch {
	k := &Sketch{fleet: NewFleet(s, now, nil), movable: map[string][]Demand{}}
	planner := Planner{Limits: DefaultLimits(), NewID: func() string { return "" }}

	var views []*view
	for _, g := range s.Groups.All() {
		v := newView(k.fleet, g, planner)
		v.planStops()
		views = append(views, v)
	}
	slices.SortStableFunc(views, func(a, b *view) int {
		return cmp.Or(falseFirst(a.volumeNode() == nil, b.volumeNode() == nil), b.group.Priority-a.group.Priority)
	})

	for _, v := range views {
		k.readInstances(v)
	}
	for _, v := range views {
		if !v.group.Deleting {
			k.readMissing(v)
		}
	}
	k.undo = nil
	return k
}

// readInstances frees the capacity of a group's instances that are on their way out, and notes the others as movable.
func (k *Sketch) readInstances(v *view) {
	outgoing := map[*fsm.Instance]bool{}
	for _, i := range v.ending {
		outgoing[i] = !v.isOverdue(i) && !k.fleet.state.IsStranded(i)
	}
	if v.perNode == nil {
		for _, i := range v.leaving {
			outgoing[i] = !v.isMisplaced(i) // a misplaced one may never find a node
		}
	}

	for _, i := range k.fleet.groups[v.group.Name] {
		p, t := k.fleet.named[i.Node], k.fleet.template(i.Template, i.Version)
		switch {
		case p == nil || t == nil || i.State.Terminal():
		case outgoing[i]:
			p.release(t)
		case i.State.Active() && v.perNode == nil:
			k.addMovable(i.Node, Demand{Group: v.group, Template: t, Count: 1})
		}
	}
}

// readMissing notes what a group lacks. Instances that a back-off or the launch rate holds back count too.
func (k *Sketch) readMissing(v *view) {
	for _, r := range k.fleet.state.LivingRuns(v.group.Name) {
		t := k.fleet.templateOfRun(r)
		waitsForNode := r.First || r.IsScheduled()
		if t != nil && waitsForNode && k.fleet.state.MayPlace(r) {
			k.missing = append(k.missing, Demand{Group: v.group, Template: t, Count: 1, IsRun: true})
		}
	}

	if v.perNode != nil {
		k.readEveryNode(v)
		return
	}
	for _, s := range []*side{&v.own, &v.old, &v.baseline} {
		if n := v.missing(s); n > 0 && s.template != nil {
			k.missing = append(k.missing, Demand{Group: v.group, Template: s.template, Count: n})
			v.out.Launches += n // the sides share the surge
		}
	}
}

// readEveryNode reserves the instances that an every-node group is about to launch.
func (k *Sketch) readEveryNode(v *view) {
	t := v.own.template
	if t == nil {
		return
	}

	k.everyNode = append(k.everyNode, Demand{Group: v.group, Template: t, Count: 1})
	for _, s := range v.perNode.slots {
		if s.isEmpty() && s.fitsNow(needOf(t)) {
			s.reserve(t)
		}
	}
}

// Missing returns the instances and runs that wait for a node, in the order in which they get capacity.
// Those of every-node groups are not among them.
func (k *Sketch) Missing() []Demand { return k.missing }

// Place reserves nodes for as much of a demand as fits, and returns how many instances are left.
func (k *Sketch) Place(d Demand) (unplaced int) {
	placement := Place(k.fleet, d.Group, d.Template, d.Count)

	one := d
	one.Count = 1
	for _, name := range placement.Nodes {
		k.addMovable(name, one)
	}

	k.undo = append(k.undo, func() {
		for _, name := range placement.Nodes {
			p := k.fleet.named[name]
			p.release(d.Template)
			p.counts[d.Group.Name]--
			k.fleet.zones[groupZone{d.Group.Name, p.node.Zone}]--
			k.addMovable(name, Demand{Group: d.Group, Template: d.Template, Count: -1, IsRun: d.IsRun})
		}
	})
	return placement.Unplaced
}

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
	if !k.fleet.allows(d.Group, p) {
		return 0, NotSelected
	}
	obstacle = cmp.Or(p.barred(d.Group, d.Template), p.full(d.Template))
	if obstacle != "" {
		return 0, obstacle
	}

	for count < d.Count && p.fitsNow(needOf(d.Template)) {
		p.reserve(d.Template)
		count++
	}
	return count, ""
}

// Open makes a pool's node ready: a new one, or one that is draining. It cannot be rolled back.
func (k *Sketch) Open(n *fsm.Node) {
	p := k.opened(n)
	if old, exists := k.fleet.named[n.Name]; exists {
		*old = *p
		return
	}

	k.fleet.nodes = append(k.fleet.nodes, p)
	k.fleet.named[n.Name] = p
}

// opened returns a copy of a pool's node as it would be if it were ready.
func (k *Sketch) opened(n *fsm.Node) *place {
	ready := *n
	ready.State = fsm.NodeStateReady

	p := newPlace(k.fleet.state, &ready, k.fleet.now)
	if old, exists := k.fleet.named[n.Name]; exists {
		p = old.scratch()
		p.node = &ready
	}
	p.isInPool = true

	for _, d := range k.everyNode {
		isEligible := d.Group.Allows(&ready) && slices.Contains(ready.Drivers, d.Template.Driver)
		if isEligible && p.counts[d.Group.Name] == 0 && p.fitsNow(needOf(d.Template)) {
			p.reserve(d.Template)
		}
	}
	return p
}

// Close keeps further instances off a node. Those that it has stay.
func (k *Sketch) Close(node string) {
	p := k.fleet.named[node]
	before := p.node
	draining := *before
	draining.State = fsm.NodeStateDraining

	p.node = &draining
	k.undo = append(k.undo, func() { p.node = before })
}

// Evacuate closes a node and places its instances on the others. It stops at the first that finds no node, and
// returns its group; nil if all have found one.
func (k *Sketch) Evacuate(node string) *fsm.Group {
	p := k.fleet.named[node]
	wasReady := p.node.State == fsm.NodeStateReady
	k.Close(node)

	for _, d := range k.movable[node] {
		if d.Count == 0 {
			continue
		}
		if wasReady {
			zone := groupZone{d.Group.Name, p.node.Zone}
			k.fleet.zones[zone] -= d.Count
			k.undo = append(k.undo, func() { k.fleet.zones[zone] += d.Count })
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
	for _, p := range k.fleet.nodes {
		if p.node.State == fsm.NodeStateReady && !yield(p.node, p.free()) {
			return
		}
	}
}

// FreeIfOpened returns the capacity that a pool's node would have left if it were opened.
func (k *Sketch) FreeIfOpened(n *fsm.Node) fsm.Resources { return k.opened(n).free() }

// FreeShare returns the scarcer of a node's free resources, as a share of its capacity.
func (k *Sketch) FreeShare(node string) float64 { return k.fleet.named[node].freeShare() }

func (p *place) free() fsm.Resources {
	return fsm.Resources{CPU: float64(max(p.cpu, 0)) / 1000, MemoryMiB: max(p.memory, 0)}
}

// release is the reverse of reserve.
func (p *place) release(t *fsm.Template) {
	n := needOf(t)
	p.living--
	p.cpu += n.cpu
	p.memory += n.memory
	delete(p.ports, n.port)
}
