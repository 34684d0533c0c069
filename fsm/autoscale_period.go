package fsm

import "slices"

// EndedPeriod is the period of a schedule that was changed or deleted while it held its group at another size.
type EndedPeriod struct {
	// Policy is the name of the schedule.
	Policy string `json:"policy,omitempty"`
	// Size is the size that the group had before the period, and returns to.
	Size int `json:"size,omitempty"`
}

// HasMoved reports whether the schedule's floor or ceiling explains a group's change from one size to another.
func (s *Schedule) HasMoved(from, to int) bool {
	if to < from {
		return s.Ceiling != nil && *s.Ceiling < from
	}
	return to > from && s.Floor > from
}

// endPeriod ends the period of a policy that is being changed or deleted. The size to return to moves from the policy's
// finding to [Evaluation.EndedPeriod], so the autoscaler restores it under the same limits as at the period's regular end.
func (tx *Tx) endPeriod(old *Policy) {
	// A schedule that is off may still carry the size from before an earlier period.
	if tx.Level() < LevelProducts || old == nil || old.Schedule == nil || !old.On() {
		return
	}

	m, isEvaluated := tx.Memories.Get(old.Group)
	if !isEvaluated {
		return
	}
	at := slices.IndexFunc(m.Last.Findings, func(f Finding) bool { return f.Policy == old.Name && f.Carry[0] > 0 })
	if at < 0 {
		return
	}

	before := int(m.Last.Findings[at].Carry[0]) - 1
	tx.edit(&tx.State.Memories, m, func(m *Memory) {
		m.Last.Findings = slices.Clone(m.Last.Findings)
		m.Last.Findings[at].Carry[0] = 0
		if old.Schedule.HasMoved(before, m.Last.To) {
			m.Last.EndedPeriod = EndedPeriod{Policy: old.Name, Size: before}
		}
	})
}

// keepSize cancels the return from present and ended periods, because a user has named a size. The autoscaler would not
// notice one that equals the present size.
func (tx *Tx) keepSize(group string) {
	m, isEvaluated := tx.Memories.Get(group)
	if tx.Level() < LevelProducts || !isEvaluated {
		return
	}

	findings := slices.Clone(m.Last.Findings)
	for k := range findings {
		if p, exists := tx.Policies.Get(group + "/" + findings[k].Policy); exists && p.Schedule != nil {
			findings[k].Carry[0] = 0
		}
	}
	if m.Last.EndedPeriod == (EndedPeriod{}) && slices.Equal(findings, m.Last.Findings) {
		return
	}

	tx.edit(&tx.State.Memories, m, func(m *Memory) {
		m.Last.Findings = findings
		m.Last.EndedPeriod = EndedPeriod{}
	})
}
