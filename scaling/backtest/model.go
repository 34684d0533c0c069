package backtest

import (
	"errors"
	"fmt"
	"math"
	"time"
)

// Model holds the parameters of the simulated group. Start from [DefaultModel].
type Model struct {
	Capacity      float64       // the load that one instance is stated to carry
	TrueShare     float64       // the share of Capacity that it really carries
	ServiceTime   time.Duration // how long a request takes when none waits
	Objective     time.Duration // a slower answer is a violation
	Timeout       time.Duration // requests that would wait longer are dropped
	Startup       time.Duration // from launch to serving
	Drain         time.Duration // how long a removed instance is still paid for
	MaxThroughput float64       // the most that all instances serve together, as behind a slow database; 0 for no limit
	MinSize       int
	MaxSize       int
	Missing       float64       // the share of samples that the group's policies do not get
	Seed          uint64        // chooses the missing samples
	Warmup        time.Duration // the beginning of the load that is played but not scored
	Points        int           // the maximum length of the timeline; 0 for none
}

// DefaultModel returns the parameters of the benchmark.
func DefaultModel() Model {
	return Model{
		Capacity: 100, TrueShare: 1,
		ServiceTime: 100 * time.Millisecond, Objective: 500 * time.Millisecond, Timeout: 10 * time.Second,
		Startup: time.Minute, Drain: 30 * time.Second,
		MinSize: 1, MaxSize: 60, Seed: 1, Points: 1000,
	}
}

// Validate returns an error that names the first parameter out of range.
func (m Model) Validate() error {
	switch {
	case !(m.Capacity > 0) || math.IsInf(m.Capacity, 0):
		return fmt.Errorf("the capacity per instance is %v; it must be a number above 0", m.Capacity)
	case !(m.TrueShare > 0 && m.TrueShare <= 100):
		return fmt.Errorf("the actual fraction of the capacity is %v; it must be above 0 and at most 100, such as 0.8", m.TrueShare)
	case !(m.MaxThroughput >= 0):
		return fmt.Errorf("the maximum throughput is %v; it must be above 0, or 0 for none", m.MaxThroughput)
	case m.ServiceTime <= 0 || m.Objective <= m.ServiceTime:
		return fmt.Errorf("the service time is %s; it must be above 0 and below the objective of %s", m.ServiceTime, m.Objective)
	case min(m.Timeout, m.Startup, m.Drain) < 0 || max(m.Timeout, m.Startup, m.Drain) > time.Hour:
		return errors.New("the timeout, startup time and drain time must each be between 0s and 1h")
	case m.MinSize < 0 || m.MaxSize < max(m.MinSize, 1):
		return fmt.Errorf("the size range is %d to %d; the maximum must be at least 1, and the minimum between 0 and the maximum", m.MinSize, m.MaxSize)
	case !(m.Missing >= 0 && m.Missing < 1):
		return fmt.Errorf("the fraction of missing samples is %v; it must be at least 0 and below 1", m.Missing)
	case m.Warmup < 0 || m.Points < 0:
		return errors.New("the warm-up and the number of points must not be negative")
	}
	return nil
}

// Need returns the size at which a load keeps the instances 90 % busy, at least MinSize.
func (m Model) Need(load float64) int {
	return max(m.MinSize, ceil(load/(0.9*m.Capacity*m.TrueShare)))
}

// ceil rounds up to a size, ignoring the rounding errors of floats.
func ceil(x float64) int { return int(math.Ceil(min(x, math.MaxInt32) - 1e-9)) }
