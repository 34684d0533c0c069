package sim

import (
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// checkScaling checks a row that an evaluation has written.
func (inv *invariants) checkScaling(prev, next *fsm.State, c fsm.Change) {
	switch {
	case c.Removed():
	case c.Table == fsm.TableDecisions:
		inv.checkCooldown(prev, next, c.New().(*fsm.Decision))
	case c.Table == fsm.TableMemories:
		inv.checkSameDecision(prev, c.New().(*fsm.Memory))
	}
}

// checkSameDecision compares an evaluation with that of an autoscaler which has seen the
// same samples, keeps its memory to itself, and is never lost.
func (inv *invariants) checkSameDecision(prev *fsm.State, m *fsm.Memory) {
	g, exists := prev.Groups.Get(m.Group)
	own, known := inv.memories[m.Group]
	if !exists || !known || m.Last.At.Equal(own.Last.At) { // a user has set a policy or the size
		inv.memories[m.Group] = *m
		return
	}
	r := fsm.Record{Basis: prev.BasisOf(g), Evaluation: m.Last}
	r.Basis.Memory = own
	e, same := policy.Replay(&r)
	if !same || m.Evaluations != own.Evaluations+1 {
		inv.w.violate("same decisions", "evaluation %d of group %s goes from %d to %d; without losses, %d goes to %d", m.Evaluations, m.Group, m.Last.From, m.Last.To, own.Evaluations+1, e.To)
	}
	r.Basis.Advance(&e)
	inv.memories[m.Group] = r.Basis.Memory
}

// checkCooldown checks that a decision to scale respects the policy's cooldown,
// also after a change of leader (I9).
func (inv *invariants) checkCooldown(prev, next *fsm.State, d *fsm.Decision) {
	inv.decisions++
	if d.From == d.To {
		return
	}
	inv.scalings++
	p, okP := declaredPolicy(d.Group, d.Winner)
	g, okG := prev.Groups.Get(d.Group)
	if !okP || !okG {
		return
	}
	var last time.Time // growing: of this policy; shrinking: of any change
	if p.Direction == fsm.Down {
		last = g.LastScaledAt
	}
	if row, ok := prev.Policies.Get(d.Group + "/" + d.Winner); ok && row.LastTriggeredAt.After(last) {
		last = row.LastTriggeredAt
	}
	if gap := next.Time().Sub(last); !last.IsZero() && gap < p.Cooldown.Std() {
		inv.w.violate("I9 cooldown", "policy %s of group %s acted %s after the last change, its cooldown is %s (index %d)", d.Winner, d.Group, gap, p.Cooldown.Std(), next.Index())
	}
}
