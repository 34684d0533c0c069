package poolplan

import (
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling"
)

// confirmDrains plays the drains that are about to begin with the reconciler, and drops those that would not end, or
// would leave a pool short of more spare capacity than it lacks now.
//
// The sketch moves one group after the other and the reconciler all in steps, so on nearly full nodes they can differ.
func (p *planner) confirmDrains(chosen []candidate, lacks []capacity) {
	var due []candidate
	for _, c := range chosen {
		switch {
		case !slices.Contains(c.pool.out.Drain, c.node):
		case c.isForced || p.drainKeepsSpare(c.node, due, lacks):
			due = append(due, c)
		default:
			p.dropDrain(c)
		}
	}

	for _, c := range slices.Backward(slices.Clone(due)) {
		if !c.isForced && !p.drainEnds(c.node, due) {
			due = slices.DeleteFunc(due, func(o candidate) bool { return o == c })
			p.dropDrain(c)
		}
	}
}

// dropDrain has a node begin its time anew, which keeps the slow checks rare.
func (p *planner) dropDrain(c candidate) {
	c.pool.out.Drain = slices.DeleteFunc(c.pool.out.Drain, func(node string) bool { return node == c.node })
	c.pool.markUnneeded(c.node, p.Now)
	c.pool.wakeAt(p.Now.Add(c.pool.removalDelay()))
}

// drainEnds reports whether all instances would leave a node that is drained together with others.
func (p *planner) drainEnds(node string, together []candidate) bool {
	s, err := p.withDrained(together)
	if err != nil {
		return false
	}

	moves, err := scaling.PreviewDrain(s, node, p.Now, nil)
	stays := func(m scaling.Move) bool {
		g, exists := s.Groups.Get(m.Group)
		return m.Stay > 0 && exists && !g.EveryNode
	}
	return err == nil && !slices.ContainsFunc(moves, stays)
}

// drainKeepsSpare reports whether a drain adds to no pool's lack of spare capacity. Where the instances go matters, because a
// remainder that is too small for any instance is not spare.
func (p *planner) drainKeepsSpare(node string, together []candidate, lacks []capacity) bool {
	if !slices.ContainsFunc(p.pools, func(pl *pool) bool { return capacityOf(pl.Spare) != capacity{} }) {
		return true
	}

	s, err := p.withDrained(together)
	if err != nil {
		return false
	}

	after := *p
	after.sketch, err = scaling.SketchAfterDrain(s, node, p.Now)
	if err != nil {
		return false
	}
	after.place(after.sketch.Missing())
	return !after.costsSpare(lacks)
}

// withDrained returns the state in which some nodes are draining.
func (p *planner) withDrained(nodes []candidate) (*fsm.State, error) {
	var drains []fsm.Command
	for _, c := range nodes {
		drains = append(drains, fsm.DrainNode{Node: c.node, Drain: true})
	}
	return p.State.Suppose(p.Now, drains...)
}
