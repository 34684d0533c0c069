package policy

import (
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// step evaluates a step policy. breaches are those up to the last evaluation; a missed one ends their run.
func (d *decider) step(p *fsm.Policy, f *fsm.Finding, value float64, breaches int) {
	if !p.Operator.Holds(value, p.Threshold) {
		f.Verdict = fsm.VerdictNotBreached
		return
	}
	if d.At.Sub(d.basis.Memory.Last.At) > d.Interval.Std()*3/2 {
		breaches = 0
	}
	f.Breaches = min(breaches+1, max(p.EvaluationPeriods, 1))
	switch {
	case f.Breaches < p.EvaluationPeriods:
		f.Verdict = fsm.VerdictPending
	case d.At.Before(stepCooldownEnd(d.basis, p)):
		f.Verdict = fsm.VerdictCooldown
	default:
		f.Verdict, f.Size = fsm.VerdictProposed, adjusted(d.From, p, value)
	}
}

// stepCooldownEnd is when a step policy may act again. To grow it waits from its own last change
// only: a size that was set by hand must not keep a group from growing under load. To shrink it
// waits from anybody's: what was just added must show its effect first.
func stepCooldownEnd(b *fsm.Basis, p *fsm.Policy) time.Time {
	if waitsForGroup(b, p) {
		return b.ScaledAt.Add(p.Cooldown.Std())
	}
	return p.LastTriggeredAt.Add(p.Cooldown.Std())
}

func waitsForGroup(b *fsm.Basis, p *fsm.Policy) bool {
	return p.Direction == fsm.Down && b.ScaledAt.After(p.LastTriggeredAt)
}

// adjusted is the size that a step policy proposes at a value. A percentage is rounded away
// from the present size and is at least one instance.
func adjusted(size int, p *fsm.Policy, value float64) int {
	by := p.Adjustment
	for _, s := range p.Steps {
		if p.Operator.Holds(value, s.Threshold) {
			by = s.Adjustment
		}
	}
	if p.AdjustmentType == fsm.Percentage {
		by = max(1, percentOf(size, by))
	}
	if p.Direction == fsm.Down {
		return max(0, size-by)
	}
	return size + by
}

// percentOf rounds up.
func percentOf(size, percent int) int { return (size*percent + 99) / 100 }
