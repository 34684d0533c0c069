package fsm

import "time"

// HasZeroCeiling reports whether a schedule holds a group at size 0, so that requests must not wake it. It relies on
// the last evaluation, because a calendar may differ between replicas.
func (s *State) HasZeroCeiling(g *Group) bool {
	if g.Desired != 0 || s.Level() < LevelApplications {
		return false
	}

	b, now := s.BasisOf(g), s.Time()
	if b.Suspension("", now) != nil {
		return false
	}

	for _, p := range b.Policies {
		f := b.Memory.Last.Finding(p.Name)
		if p.Schedule == nil || f.Verdict != VerdictActive || b.Suspension(p.Name, now) != nil {
			continue
		}

		end := time.Unix(f.Since, 0).Add(p.Schedule.Duration.Std())
		if valueOr(p.Schedule.Ceiling, 1) == 0 && now.Before(end) {
			return true
		}
	}
	return false
}
