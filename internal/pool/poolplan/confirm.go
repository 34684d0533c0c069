package poolplan

import (
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling"
)

// confirmDrains plays the drains that are about to begin with the reconciler, and drops those that would not end.
// The sketch moves one group after the other and the reconciler all in steps, so on nearly full nodes they can differ.
// A dropped node begins its time anew, which keeps this slow check rare and gives other nodes their turn.
func (p *planner) confirmDrains(chosen []candidate) {
	due := slices.DeleteFunc(slices.Clone(chosen), func(c candidate) bool { return !slices.Contains(c.pool.out.Drain, c.node) })

	for _, c := range slices.Backward(slices.Clone(due)) {
		if c.isForced || p.drainEnds(c.node, due) {
			continue
		}

		due = slices.DeleteFunc(due, func(o candidate) bool { return o == c })
		c.pool.out.Drain = slices.DeleteFunc(c.pool.out.Drain, func(node string) bool { return node == c.node })
		c.pool.markUnneeded(c.node, p.Now)
		c.pool.wakeAt(p.Now.Add(c.pool.removalDelay()))
	}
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

// withDrained returns the state in which some nodes are draining.
func (p *planner) withDrained(nodes []candidate) (*fsm.State, error) {
	var drains []fsm.Command
	for _, c := range nodes {
		drains = append(drains, fsm.DrainNode{Node: c.node, Drain: true})
	}
	return p.State.Suppose(p.Now, drains...)
}
