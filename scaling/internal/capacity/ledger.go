// Package capacity keeps the ledger of one pass: how much each node has free, and for which groups it is reserved.
// The ledger is the only value that the planner's stages share and change. It also chooses the nodes of new instances.
package capacity

import (
	"cmp"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/internal/compare"
	"github.com/pacelinehq/paceline/scaling/internal/instance"
	"github.com/pacelinehq/paceline/scaling/internal/slow"
)

// FailurePenalty is how long a failed instance counts against its node, so that its successors try other nodes.
const FailurePenalty = 5 * time.Minute

// Templates reads the template versions of a state. They are stored encoded, so it decodes each only once.
type Templates struct {
	State   *fsm.State
	decoded map[templateKey]*fsm.Template
}

type templateKey struct {
	name    string
	version int
}

// NewTemplates returns a reader of a state's templates.
func NewTemplates(s *fsm.State) Templates { return Templates{s, map[templateKey]*fsm.Template{}} }

// Template returns the template version of a release, or nil if it was deleted.
func (ts Templates) Template(r fsm.Release) *fsm.Template {
	key := templateKey{r.Template, r.Version}
	t, seen := ts.decoded[key]
	if !seen {
		t, _ = ts.State.TemplateAt(r.Template, r.Version)
		ts.decoded[key] = t
	}
	return t
}

// TemplateOfRun returns the template from which a run is launched, or nil if it was deleted.
func (ts Templates) TemplateOfRun(r *fsm.Run) *fsm.Template {
	t := ts.Template(r.Release)
	if t == nil {
		return nil
	}

	t = r.Template(t)
	container := t.ContainerOrDefault()
	container.User = r.User
	if container.AsksForRoot() { // the run needs a node that allows both its own user and the template's
		t.Container = &container
	}
	return t
}

// NeedOf returns the capacity that an existing instance uses.
func (ts Templates) NeedOf(i *fsm.Instance) Need { return NeedOf(ts.Template(i.Release())) }

// Ledger is read from one state, and then follows the placements of one pass. It is used by one goroutine.
type Ledger struct {
	Templates
	Now   time.Time
	Nodes []*Node
	// Instances has the instances of each group, living and ended, oldest first.
	Instances map[string]instance.List
	// DisplacedBy has the displaced instances, by the group that gets their capacity.
	DisplacedBy map[string]instance.List
	// VolumeNodes has an entry for each group with volumes: their node, or "" before the first placement.
	VolumeNodes map[string]string
	// Claimants are the groups that a failed placement may name as being in its way, strongest claim first.
	Claimants []*Claims
	// SlowUntil has, by node, until when the node is the last choice for instances. A time may be in the past.
	SlowUntil map[string]time.Time

	named  map[string]*Node
	claims map[string]*Claims
	// zones counts each group's instances by zone. It leaves out nodes that are not ready, whose instances will move.
	zones map[groupZone]int
	// sets is nil until a member of a set is planned.
	sets map[setKey]*setBook
}

type groupZone struct{ group, zone string }

// NewLedger reads a state. The nodes in avoid get no placements; its values say why, as in "does not respond".
func NewLedger(s *fsm.State, now time.Time, avoid map[string]string) *Ledger {
	groups := s.Groups.Len()
	l := &Ledger{
		Templates: NewTemplates(s), Now: now, Instances: make(map[string]instance.List, groups), DisplacedBy: map[string]instance.List{},
		VolumeNodes: map[string]string{}, named: map[string]*Node{}, claims: map[string]*Claims{}, zones: make(map[groupZone]int, 2*groups),
	}
	for name, g := range s.Groups.All() {
		if s.VolumeSets.Len() > 0 && s.NeedsVolumes(g) {
			l.VolumeNodes[name] = s.VolumeNode(name)
		}
	}
	for name, row := range s.Nodes.All() {
		n := l.NewNode(row)
		n.avoid = avoid[name]
		l.Put(n)
	}
	var marked instance.List
	for _, i := range s.Instances.All() {
		l.addInstance(i)
		if !i.AvoidedUntil.IsZero() {
			marked = append(marked, i)
		}
	}
	l.SlowUntil = slow.Nodes(s, marked)
	for _, r := range s.Runs.All() {
		if n := l.named[r.Node]; n != nil && !r.State.Terminal() {
			n.Occupy(l.TemplateOfRun(r))
		}
	}
	for _, n := range l.Nodes {
		n.freeAtStart = Free{cpu: n.cpu, memory: n.memory}
	}
	return l
}

// Put adds a node, or replaces the node of the same name.
func (l *Ledger) Put(n *Node) {
	if old, exists := l.named[n.Name]; exists {
		*old = *n
		return
	}
	l.Nodes = append(l.Nodes, n)
	l.named[n.Name] = n
}

// Node returns the node of a name, or nil if it is not a member.
func (l *Ledger) Node(name string) *Node { return l.named[name] }

// IsReady reports whether a node is a member that is neither draining nor down.
func (l *Ledger) IsReady(node string) bool {
	n, ok := l.named[node]
	return ok && n.State == fsm.NodeStateReady
}

// addInstance books an existing instance. An instance that will be replaced uses capacity, but does not count for its
// group's spread: an update would otherwise end with several new instances on one node.
func (l *Ledger) addInstance(i *fsm.Instance) {
	l.Instances[i.Group] = append(l.Instances[i.Group], i)
	if instance.IsDisplaced(i) {
		l.DisplacedBy[i.DisplacedBy] = append(l.DisplacedBy[i.DisplacedBy], i)
	}

	n, ok := l.named[i.Node]
	if !ok {
		return
	}
	g, exists := l.State.Groups.Get(i.Group)
	willBeReplaced := exists && (i.Release() != g.Release() || l.State.IsMisplaced(g, i))
	if !willBeReplaced {
		l.countForSpread(i)
	}
	if !i.State.Terminal() {
		n.Occupy(l.Template(i.Release()))
	}
}

// countForSpread counts an instance on its node and in its zone, if it is active or has lately failed by its own fault.
// A machine of the webhook driver stays in its own zone, whichever node supervises it.
func (l *Ledger) countForSpread(i *fsm.Instance) {
	n, ok := l.named[i.Node]
	hasFailedLately := i.State == fsm.Failed && !endedWithNode(i) && l.Now.Sub(i.Since) < FailurePenalty
	if !ok || (!i.State.Active() && !hasFailedLately) {
		return
	}

	n.Counts[i.Group]++
	if t := l.Template(i.Release()); t != nil && t.Driver == fsm.DriverWebhook {
		l.AddToZone(i.Group, i.Zone, 1)
	} else if n.State == fsm.NodeStateReady {
		l.AddToZone(i.Group, n.Zone, 1)
	}
}

// AddToZone changes the number of a group's instances that count in a zone.
func (l *Ledger) AddToZone(group, zone string, count int) { l.zones[groupZone{group, zone}] += count }

// endedWithNode reports whether an instance had started, and ended with its machine or its container engine.
func endedWithNode(i *fsm.Instance) bool { return i.NodeFault && i.Incarnation > 0 }

// SpreadAmong makes a group's further placements spread among these instances only.
func (l *Ledger) SpreadAmong(group string, instances instance.List) {
	for _, n := range l.Nodes {
		delete(n.Counts, group)
		delete(l.zones, groupZone{group, n.Zone})
	}
	for _, i := range instances {
		l.countForSpread(i)
	}
}

// ShunFailures shuns the nodes on which a release has lately failed twice, or once by the node's fault, and has not
// worked since. One restart of a machine or an engine does not count. The release's instances must be oldest first.
func (l *Ledger) ShunFailures(launched instance.List) Shun {
	const enough = 2
	strikes := map[string]int{}
	restartedAt := map[string]time.Time{}
	for _, i := range launched {
		switch {
		case !i.StableAt.IsZero() && !endedWithNode(i): // the release has worked here
			delete(strikes, i.Node)
		case l.Now.Sub(i.Since) >= FailurePenalty: // too long ago
		case endedWithNode(i) && (restartedAt[i.Node].IsZero() || i.LaunchedAt.Before(restartedAt[i.Node])):
			// The node's first restart is no strike, however many instances it has ended.
			restartedAt[i.Node] = compare.Sooner(restartedAt[i.Node], i.Since)
		case i.NodeFault:
			strikes[i.Node] += enough
		case instance.HasFailed(i):
			strikes[i.Node]++
		}
	}
	return func(n *Node) bool { return strikes[n.Name] >= enough }
}

// BindVolumes ties a group's volumes to the node of its first placement, and with them the groups that share the volumes.
func (l *Ledger) BindVolumes(group, node string) {
	if l.VolumeNodes[group] != "" {
		return
	}
	for _, name := range l.State.SharingGroups(group) {
		l.VolumeNodes[name] = cmp.Or(l.VolumeNodes[name], node)
	}
}

// FreeWithout returns the capacity that a node would have for a template if these instances were gone.
func (l *Ledger) FreeWithout(n *Node, gone instance.List, t *fsm.Template) Free {
	port := NeedOf(t).port
	free := Free{cpu: n.cpu, memory: n.memory, ports: map[int]bool{port: n.ports[port]}}
	for _, i := range gone {
		if i.Node == n.Name && !i.State.Terminal() {
			free.giveBack(l.NeedOf(i))
		}
	}
	return free
}
