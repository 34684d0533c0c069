package backtest

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// Change sets parameters of the [Model] from some time on. Nil fields keep their values.
type Change struct {
	At            time.Duration  // from the start of the load
	Startup       *time.Duration // for instances launched from then on
	TrueShare     *float64       // for all instances
	MaxThroughput *float64       // 0 lifts it
}

func (c Change) apply(m Model) Model {
	if c.Startup != nil {
		m.Startup = *c.Startup
	}
	if c.TrueShare != nil {
		m.TrueShare = *c.TrueShare
	}
	if c.MaxThroughput != nil {
		m.MaxThroughput = *c.MaxThroughput
	}
	return m
}

// checkedChanges validates a model before and after each change, and returns the changes in the order of their times.
func checkedChanges(m Model, changes []Change) ([]Change, error) {
	if err := m.Validate(); err != nil {
		return nil, err
	}

	sorted := slices.SortedStableFunc(slices.Values(changes), func(a, b Change) int { return cmp.Compare(a.At, b.At) })
	for _, c := range sorted {
		if c.At < 0 {
			return nil, fmt.Errorf("a change is at %s, before the start of the load", c.At)
		}

		m = c.apply(m)
		if err := m.Validate(); err != nil {
			return nil, fmt.Errorf("after the change at %s, %w", c.At, err)
		}
	}
	return sorted, nil
}
