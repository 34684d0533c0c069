package capacity

import (
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// Need is the capacity that one instance uses: cpu in thousandths of a core, memory in MiB, and a fixed port or 0.
type Need struct {
	cpu, memory int64
	port        int
}

// NeedOf returns the need of a template's instances. A machine of the webhook driver needs nothing of its node.
func NeedOf(t *fsm.Template) Need {
	if t == nil || t.Driver == fsm.DriverWebhook {
		return Need{}
	}
	return Need{milli(t.Resources.CPU), t.Resources.MemoryMiB, FixedPort(t)}
}

// IsZero reports whether an instance fits on any node, however full.
func (n Need) IsZero() bool { return n == Need{} }

// IsEnoughFor reports whether the capacity of one instance is enough for another.
func (n Need) IsEnoughFor(other Need) bool {
	return n.cpu >= other.cpu && n.memory >= other.memory && (other.port == 0 || other.port == n.port)
}

// milli counts cores in thousandths, because sums of integers do not drift.
func milli(cores float64) int64 { return int64(math.Round(cores * 1000)) }

// FixedPort returns the port on which all instances of a template listen, or 0. The template may be nil.
func FixedPort(t *fsm.Template) int {
	if t == nil || t.Networking == nil {
		return 0
	}
	return t.Networking.Port
}

// Free is the capacity that a node has left, in the units of a [Need]. Its ports are those in use.
type Free struct {
	cpu, memory int64
	ports       map[int]bool
}

// Fits reports whether an instance fits now.
func (f Free) Fits(n Need) bool {
	return (n.cpu == 0 || f.cpu >= n.cpu) && (n.memory == 0 || f.memory >= n.memory) && (n.port == 0 || !f.ports[n.port])
}

// Lacks names the resource that is too scarce for an instance of a template, or returns "" if the instance fits.
func (f Free) Lacks(t *fsm.Template) string {
	switch n := NeedOf(t); {
	case n.cpu > 0 && f.cpu < n.cpu && t.Resources.CPU == 1:
		return "does not have 1 core free"
	case n.cpu > 0 && f.cpu < n.cpu:
		return fmt.Sprintf("does not have %.4g cores free", t.Resources.CPU)
	case n.memory > 0 && f.memory < n.memory:
		return fmt.Sprintf("does not have %d MiB of memory free", n.memory)
	case n.port != 0 && f.ports[n.port]:
		return fmt.Sprintf("does not have port %d free", n.port)
	}
	return ""
}

// Holds returns how many instances fit, up to a limit.
func (f Free) Holds(n Need, limit int) (count int) {
	if n.port != 0 {
		limit = min(limit, 1)
	}
	for ; count < limit && f.Fits(n); count++ {
		f.cpu -= n.cpu
		f.memory -= n.memory
	}
	return count
}

func (f *Free) take(n Need) {
	f.cpu -= n.cpu
	f.memory -= n.memory
	if n.port != 0 {
		f.ports[n.port] = true
	}
}

func (f *Free) giveBack(n Need) {
	f.cpu += n.cpu
	f.memory += n.memory
	delete(f.ports, n.port)
}

// Left returns the free CPU and memory in the units of the API.
func (f Free) Left() fsm.Resources {
	return fsm.Resources{CPU: float64(max(f.cpu, 0)) / 1000, MemoryMiB: max(f.memory, 0)}
}

// Freeing is capacity that ending instances will give back.
type Freeing struct {
	cpu, memory int64
	ports       []int
}

// Add counts one more ending instance. Copies of f stay as they are.
func (f *Freeing) Add(n Need) {
	f.cpu += n.cpu
	f.memory += n.memory
	if n.port != 0 {
		f.ports = append(slices.Clip(f.ports), n.port)
	}
}

// Node is a node with its free capacity, as the placements of the pass leave it.
type Node struct {
	*fsm.Node
	Free
	// Freeing leaves out the capacity that a reservation already waits for.
	Freeing Freeing
	// Counts has, by group, the active instances and the instances that failed here a short while ago.
	Counts map[string]int
	// IsInPool keeps new volumes off the node unless their group selects it by labels: they would prevent its removal.
	IsInPool bool

	freeAtStart Free
	// avoid says why the node is not to be used although its row is ready.
	avoid          string
	living         int
	isDiskLow      bool
	isBeingRemoved bool
}

// NewNode returns a node without instances. It is not in the ledger before [Ledger.Put].
func (l *Ledger) NewNode(row *fsm.Node) *Node {
	_, isDiskLow := row.Condition(fsm.ConditionDiskLow)
	return &Node{
		Node: row, Free: Free{milli(row.Resources.CPU), row.Resources.MemoryMiB, map[int]bool{}}, Counts: map[string]int{},
		IsInPool: l.State.PoolMachines.Has(row.Name), isDiskLow: isDiskLow, isBeingRemoved: row.IsBeingRemoved(l.Now),
	}
}

// Copy returns a node on which stops and reservations can be tried without changing the ledger.
func (n *Node) Copy() *Node {
	c := *n
	c.ports = maps.Clone(n.ports)
	return &c
}

// Occupy books one instance of a template.
func (n *Node) Occupy(t *fsm.Template) {
	n.living++
	n.take(NeedOf(t))
}

// Vacate is the reverse of Occupy.
func (n *Node) Vacate(t *fsm.Template) {
	n.living--
	n.giveBack(NeedOf(t))
}

// FitsLater reports whether an instance fits once the node's ending instances have ended.
func (n *Node) FitsLater(need Need) bool { return n.FitsAfter(n.Freeing, need) }

// FitsAfter reports whether an instance fits once some capacity has been given back.
func (n *Node) FitsAfter(freed Freeing, need Need) bool {
	hasCPU := need.cpu == 0 || n.cpu+freed.cpu >= need.cpu
	hasMemory := need.memory == 0 || n.memory+freed.memory >= need.memory
	hasPort := need.port == 0 || !n.ports[need.port] || slices.Contains(freed.ports, need.port)
	return hasCPU && hasMemory && hasPort
}

// Shortfall measures how far an instance is from fitting once some capacity has been given back. It adds up the lacking
// shares of the instance's CPU, memory and port, so it is 0 if the instance fits.
func (n *Node) Shortfall(freed Freeing, need Need) (sum float64) {
	if need.cpu > 0 {
		sum += max(0, 1-float64(n.cpu+freed.cpu)/float64(need.cpu))
	}
	if need.memory > 0 {
		sum += max(0, 1-float64(n.memory+freed.memory)/float64(need.memory))
	}
	if !n.FitsAfter(freed, Need{port: need.port}) {
		sum++
	}
	return sum
}

// FreeShare returns the scarcer of the node's free CPU and memory, as a share of its total.
func (n *Node) FreeShare() float64 {
	share := func(free, total int64) float64 {
		if total <= 0 {
			return 0
		}
		return float64(free) / float64(total)
	}
	return min(share(n.cpu, milli(n.Resources.CPU)), share(n.memory, n.Resources.MemoryMiB))
}
