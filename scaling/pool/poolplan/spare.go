package poolplan

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// capacity is an amount of resources in whole numbers, whose sums do not drift.
type capacity struct{ millicores, memoryMiB int64 }

func capacityOf(r fsm.Resources) capacity {
	return capacity{int64(math.Round(r.CPU * 1000)), r.MemoryMiB}
}

// smallestInstance returns the least CPU and the least memory that the instances of any group reserve, ignoring zeros.
func smallestInstance(s *fsm.State) (least fsm.Resources) {
	for _, g := range s.Groups.All() {
		t, err := s.TemplateAt(g.Template, g.Version)
		if err != nil || g.EveryNode || t.Driver == fsm.DriverWebhook {
			continue
		}

		least.CPU = leastPositive(least.CPU, t.Resources.CPU)
		least.MemoryMiB = leastPositive(least.MemoryMiB, t.Resources.MemoryMiB)
	}
	return least
}

func leastPositive[T int64 | float64](a, b T) T {
	if a == 0 || b == 0 {
		return cmp.Or(a, b)
	}
	return min(a, b)
}

// usable returns a node's free capacity, or none if that is too little for any instance.
func (p *planner) usable(free fsm.Resources) capacity {
	c, least := capacityOf(free), capacityOf(p.smallest)
	if c.millicores < least.millicores || c.memoryMiB < least.memoryMiB {
		return capacity{}
	}
	return c
}

// spareLack returns how much of a pool's spare capacity is not free. Any node counts that has the pool's labels and one
// of its zones, so that instances which move between such nodes do not change the result.
func (p *planner) spareLack(pl *pool) capacity {
	lack := capacityOf(pl.Spare)
	if pl.Deleting || lack == (capacity{}) {
		return capacity{}
	}

	like := fsm.Group{Zones: pl.Zones, NodeLabels: pl.Labels}
	for n, free := range p.sketch.Free {
		if like.Selects(n) && runsInstances(n) {
			c := p.usable(free)
			lack.millicores -= c.millicores
			lack.memoryMiB -= c.memoryMiB
		}
	}
	return capacity{max(lack.millicores, 0), max(lack.memoryMiB, 0)}
}

func runsInstances(n *fsm.Node) bool {
	return slices.ContainsFunc(n.Drivers, func(driver string) bool { return driver != fsm.DriverWebhook })
}

func (p *planner) growForSpare(pl *pool) {
	lack := p.spareLack(pl)
	text := fmt.Sprintf("less than the spare capacity (%s) is free", resourcesText(pl.Spare))
	n := need{reason: text, lack: text}
	n.gain = func(_ *pool, node *fsm.Node) (int, string) {
		if !runsInstances(node) {
			return 0, "does not have a driver"
		}

		free := p.usable(p.sketch.FreeIfOpened(node))
		if min(free.millicores, lack.millicores)+min(free.memoryMiB, lack.memoryMiB) == 0 {
			return 0, "does not have capacity for any instance"
		}
		return 1, ""
	}

	for lack != (capacity{}) && p.addNode([]*pool{pl}, n) {
		lack = p.spareLack(pl)
	}
}

// spareLacks returns the lack of each pool.
func (p *planner) spareLacks() []capacity {
	lacks := make([]capacity, len(p.pools))
	for n, pl := range p.pools {
		lacks[n] = p.spareLack(pl)
	}
	return lacks
}

// costsSpare reports whether some pool lacks more spare capacity than it did.
func (p *planner) costsSpare(before []capacity) bool {
	for n, lack := range p.spareLacks() {
		if lack.millicores > before[n].millicores || lack.memoryMiB > before[n].memoryMiB {
			return true
		}
	}
	return false
}
