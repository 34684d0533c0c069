package scaling

import (
	"math"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// Fleet is the nodes with what is free on them, and the instances of each
// group. It is taken from one state and follows the placements of one pass: a
// placement reserves at once what it needs. It is used by one goroutine.
type Fleet struct {
	templates
	now   time.Time
	nodes []*place
	named map[string]*place
	// groups are the instances of each group, living and ended, oldest first.
	groups map[string][]*fsm.Instance
	// zones are the counts of the nodes by zone. What a node that is not ready still runs is about to
	// leave it, and is left out. A machine stays in its own zone, whichever node supervises it.
	zones map[groupZone]int
	// displacedBy lists the displaced instances by the group that gets their capacity.
	displacedBy map[string][]*fsm.Instance
	// claimants are the groups that have reservations.
	claimants []*view
	// volumeNodes are the nodes of the groups whose volumes have one.
	volumeNodes map[string]string
}

type groupZone struct{ group, zone string }

// place is one node as the placement sees it.
type place struct {
	// unused is what was free before this pass reserved anything.
	unused need
	state  *fsm.State
	node   *fsm.Node
	// avoid says why the node is not to be used although its row is ready.
	avoid string
	// cpu (in thousandths of a core) and memory (in MiB) are free.
	cpu, memory int64
	living      int
	ports       map[int]bool
	freeing     freeing
	// counts are the active instances of each group, and those that failed
	// here a short while ago.
	counts map[string]int
	// shunned is set while the release that is being placed fails here: other nodes go first.
	shunned bool
	// diskLow makes the node the last choice among those that spread a group equally well.
	diskLow bool
	// isBeingRemoved keeps new volumes off the node.
	isBeingRemoved bool
	// isInPool keeps new volumes off the node unless their group selects it by labels: they would keep it from being removed.
	isInPool bool
}

// newPlace returns a node without instances.
func newPlace(s *fsm.State, n *fsm.Node, now time.Time) *place {
	p := &place{
		state: s, node: n, cpu: milli(n.Resources.CPU), memory: n.Resources.MemoryMiB,
		ports: map[int]bool{}, counts: map[string]int{},
		isBeingRemoved: n.IsBeingRemoved(now), isInPool: s.PoolMachines.Has(n.Name),
	}
	_, p.diskLow = n.Condition(fsm.ConditionDiskLow)
	return p
}

// templates reads the template versions of a state. They are stored encoded, so each is
// decoded once.
type templates struct {
	state   *fsm.State
	decoded map[templateKey]*fsm.Template
}

func newTemplates(s *fsm.State) templates { return templates{s, map[templateKey]*fsm.Template{}} }

type templateKey struct {
	name    string
	version int
}

// NewFleet reads a fleet from a state. Nodes named in avoid get no placements;
// its values say why, as in "does not answer".
func NewFleet(s *fsm.State, now time.Time, avoid map[string]string) *Fleet {
	f := &Fleet{
		templates: newTemplates(s), now: now, named: map[string]*place{},
		groups: map[string][]*fsm.Instance{}, zones: map[groupZone]int{}, displacedBy: map[string][]*fsm.Instance{},
		volumeNodes: map[string]string{},
	}
	for name, g := range s.Groups.All() {
		if s.VolumeSets.Len() > 0 && s.NeedsVolumes(g) {
			f.volumeNodes[name] = s.VolumeNode(name)
		}
	}
	for name, n := range s.Nodes.All() {
		p := newPlace(s, n, now)
		p.avoid = avoid[name]
		f.nodes = append(f.nodes, p)
		f.named[name] = p
	}
	for _, i := range s.Instances.All() {
		f.groups[i.Group] = append(f.groups[i.Group], i)
		f.occupy(i)
		if isDisplaced(i) {
			f.displacedBy[i.DisplacedBy] = append(f.displacedBy[i.DisplacedBy], i)
		}
	}
	f.reserveRuns()
	for _, p := range f.nodes {
		p.unused = need{cpu: p.cpu, memory: p.memory}
	}
	return f
}

// occupy takes an existing instance into account. One that is draining or
// stopping still needs its resources, but is no part of the group's spread. Nor is one of
// another version, which will be replaced: an update would otherwise end with several
// instances on one node.
func (f *Fleet) occupy(i *fsm.Instance) {
	p, ok := f.named[i.Node]
	if !ok {
		return
	}
	if g, grouped := f.state.Groups.Get(i.Group); !grouped || (i.Release() == g.Release() && !f.state.IsMisplaced(g, i)) {
		f.count(i)
	}
	if !i.State.Terminal() {
		p.reserve(f.template(i.Template, i.Version))
	}
}

// count adds an instance to the spread of its group, if it is active or has failed lately by itself.
func (f *Fleet) count(i *fsm.Instance) {
	p, ok := f.named[i.Node]
	hasFailedLately := i.State == fsm.Failed && !endedWithNode(i) && f.now.Sub(i.Since) < failurePenalty
	if !ok || (!i.State.Active() && !hasFailedLately) {
		return
	}
	p.counts[i.Group]++
	if t := f.template(i.Template, i.Version); t != nil && t.Driver == fsm.DriverWebhook {
		f.zones[groupZone{i.Group, i.Zone}]++
	} else if p.node.State == fsm.NodeStateReady {
		f.zones[groupZone{i.Group, p.node.Zone}]++
	}
}

// endedWithNode reports whether an instance had started, and ended with its machine or its container engine.
func endedWithNode(i *fsm.Instance) bool { return i.NodeFault && i.Incarnation > 0 }

// spreadAmong makes a group's further placements spread among these instances only.
func (f *Fleet) spreadAmong(group string, instances []*fsm.Instance) {
	for _, p := range f.nodes {
		delete(p.counts, group)
		delete(f.zones, groupZone{group, p.node.Zone})
	}
	for _, i := range instances {
		f.count(i)
	}
}

// shun marks the nodes where launches have failed lately, by the node's fault or twice, and
// where none has worked since. The instances are those of one release, oldest first.
// One restart of a machine or an engine is a passing fault, and does not count.
func (f *Fleet) shun(instances []*fsm.Instance) {
	const enough = 2
	strikes := map[string]int{}
	restartedAt := map[string]time.Time{}
	for _, i := range instances {
		switch {
		case !i.StableAt.IsZero() && !endedWithNode(i):
			delete(strikes, i.Node)
		case f.now.Sub(i.Since) >= failurePenalty:
		case endedWithNode(i) && (restartedAt[i.Node].IsZero() || i.LaunchedAt.Before(restartedAt[i.Node])):
			restartedAt[i.Node] = sooner(restartedAt[i.Node], i.Since)
		case i.NodeFault:
			strikes[i.Node] += enough
		case hasFailed(i):
			strikes[i.Node]++
		}
	}
	for name, p := range f.named {
		p.shunned = strikes[name] >= enough
	}
}

// prefer makes one node the first choice, until the next call of shun.
func (f *Fleet) prefer(first *place) {
	for _, p := range f.named {
		p.shunned = p != first
	}
}

// reserve takes what one instance of a template needs.
func (p *place) reserve(t *fsm.Template) {
	p.living++
	if t == nil || t.Driver == fsm.DriverWebhook {
		return
	}
	p.cpu -= milli(t.Resources.CPU)
	p.memory -= t.Resources.MemoryMiB
	if port := fixedPort(t); port != 0 {
		p.ports[port] = true
	}
}

// freeShare is the scarcer of the node's free resources, as a share.
func (p *place) freeShare() float64 {
	share := func(free, total int64) float64 {
		if total <= 0 {
			return 0
		}
		return float64(free) / float64(total)
	}
	r := p.node.Resources
	return min(share(p.cpu, milli(r.CPU)), share(p.memory, r.MemoryMiB))
}

// template returns a template version, or nil.
func (f templates) template(name string, version int) *fsm.Template {
	key := templateKey{name, version}
	t, seen := f.decoded[key]
	if !seen {
		t, _ = f.state.TemplateAt(name, version)
		f.decoded[key] = t
	}
	return t
}

// allows reports whether a group may use a node at all. One whose volumes have a node has no choice.
func (f *Fleet) allows(g *fsm.Group, p *place) bool {
	node := f.volumeNodes[g.Name]
	if node != "" {
		return p.node.Name == node
	}
	return g.Selects(p.node)
}

// ready reports whether the instance's node takes part in the fleet's work.
func (f *Fleet) ready(node string) bool {
	p, ok := f.named[node]
	return ok && p.node.State == fsm.NodeStateReady
}

// milli counts cores in thousandths: sums of integers do not drift.
func milli(cores float64) int64 { return int64(math.Round(cores * 1000)) }

func fixedPort(t *fsm.Template) int {
	if t.Networking == nil {
		return 0
	}
	return t.Networking.Port
}
