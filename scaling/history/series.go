package history

import (
	"math"
	"slices"
	"time"
)

// The resolutions of a stored series, and how long each kind of history is kept.
const (
	FineStep   = 10 * time.Second
	MinuteStep = time.Minute

	FineKept    = day
	MinutesKept = 15 * day
	UsageKept   = 62 * day
	ChangesKept = 30 * day

	day = 24 * time.Hour
)

// Query selects a part of a group's series.
type Query struct {
	// From and To limit it to the steps that begin in [From, To). A zero time sets no limit.
	From, To time.Time
	// Step is [FineStep] or [MinuteStep]; 0 means MinuteStep.
	Step time.Duration
	// Metrics are the names wanted; none means all.
	Metrics []string
}

// Series is a group's load and size in equal steps. All its columns have
// the same length. A value that is not known is NaN, never 0.
type Series struct {
	// Start is when the first step begins. It is zero for a file that only counts seconds.
	Start time.Time
	Step  time.Duration
	// Desired and Serving are the mean sizes.
	Desired, Serving []float64
	// Metrics are in the order of their names.
	Metrics []Metric
}

// Metric is the columns of one metric.
type Metric struct {
	Name string
	// Total is the sum over the instances and Mean their mean, both averaged over the step.
	// Peak is the highest total of any 10 seconds; it is known wherever Total is.
	Total, Peak, Mean []float64
}

// Len returns the number of steps.
func (s *Series) Len() int { return len(s.Desired) }

// At returns when step k begins.
func (s *Series) At(k int) time.Time { return s.Start.Add(time.Duration(k) * s.Step) }

// Metric returns the columns of a metric, or nil.
func (s *Series) Metric(name string) *Metric {
	if k := slices.IndexFunc(s.Metrics, func(m Metric) bool { return m.Name == name }); k >= 0 {
		return &s.Metrics[k]
	}
	return nil
}

// Usage is what a group has run in a period, with or without policies.
type Usage struct {
	// Since is the first hour with a record, Covered the recorded time. Both are zero without a record.
	Since   time.Time
	Covered time.Duration
	// InstanceHours counts instances from their launch to their end, and Cost each at the price of its template version.
	InstanceHours, Cost float64
	// Peak is the most instances at one time.
	Peak int
}

func unknown(n int) []float64 { return slices.Repeat([]float64{math.NaN()}, n) }
