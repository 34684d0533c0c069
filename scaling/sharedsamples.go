package scaling

import (
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// sharedSamples keeps the newest value of each custom metric that is pushed for a whole group, so that a slow source is
// missing only when it is overdue. It is not replicated: a new leader knows a source's rhythm after two samples.
type sharedSamples map[groupMetric]sharedSeries

// overdueKept is how long a source that has stopped is remembered. By then, the status reports any missing metric.
const overdueKept = 5 * time.Minute

// sharedSeries is one metric of one group. Its times are by the leader's clock.
type sharedSeries struct {
	value     float64
	arrivedAt time.Time
	// gap is the time between the last two rounds that had a sample; 0 after the first.
	gap time.Duration
	// longestGap is the longest gap so far. A source that pushes in bursts has short gaps too.
	longestGap time.Duration
}

// repeat adds to a round the last value of each metric that has no new sample, but is not overdue.
func (known sharedSamples) repeat(in *inputs) {
	for key, values := range pushedForGroups(in.collection) {
		if fsm.IsBuiltin(key.metric) { // its value is a mean, which a change of size outdates
			continue
		}

		series := sharedSeries{value: values.value(), arrivedAt: in.now}
		if last, ok := known[key]; ok && in.now.Sub(last.arrivedAt) <= policy.MaxSampleGap+in.interval {
			series.gap = in.now.Sub(last.arrivedAt)
			series.longestGap = max(last.longestGap, series.gap)
		}
		known[key] = series
	}

	for key, series := range known {
		age := in.now.Sub(series.arrivedAt)
		switch {
		case age > overdueKept || age < 0:
			delete(known, key)
		case age > 0 && age < 2*series.gap && age <= policy.MaxSampleGap:
			in.byGroup[key.group] = append(in.byGroup[key.group], &MetricSample{Group: key.group, Metric: key.metric, Value: series.value})
			in.repeatedShared[key] = true
		}
	}
}

// hasStopped reports whether a source has been silent for twice as long as ever before.
func (known sharedSamples) hasStopped(key groupMetric, now time.Time) bool {
	series := known[key]
	return series.longestGap > 0 && now.Sub(series.arrivedAt) >= 2*series.longestGap
}

// every returns the time between two samples of a metric that is slower than the evaluations, and otherwise 0.
func (known sharedSamples) every(key groupMetric, interval time.Duration) fsm.Duration {
	gap := known[key].gap.Round(interval)
	if gap <= interval {
		return 0
	}
	return fsm.Duration(gap)
}

// pushedForGroups returns the samples of a round that were pushed for whole groups.
func pushedForGroups(c *collection) map[groupMetric]mean {
	pushed := map[groupMetric]mean{}
	for group, samples := range c.byGroup {
		for _, m := range samples {
			if m.Instance == "" {
				key := groupMetric{group, m.Metric}
				values := pushed[key]
				values.add(m.Value)
				pushed[key] = values
			}
		}
	}
	return pushed
}
