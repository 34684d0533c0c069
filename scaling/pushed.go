package scaling

import (
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// pushedSamples keeps the newest sample of each custom metric of each instance, because instances
// may push far less often than the leader evaluates. It is not replicated: a new leader knows an
// instance's rhythm after two samples, and until then its readings are partial or missing.
type pushedSamples map[seriesKey]*pushedSeries

// pushedSeries is one custom metric of one instance. Its times are by the leader's clock.
type pushedSeries struct {
	newest MetricSample
	// arrivedAt is when a round first saw the newest sample, and collectedAt when one last saw any.
	arrivedAt, collectedAt time.Time
	// gap is the time between the last two arrivals; 0 after the first.
	gap time.Duration
	// serving is the number of the group's instances that shared the load when the newest sample arrived.
	serving int
	// counted says that the newest sample was part of a period of step policies.
	counted bool
}

// groupMetric names a metric of a group.
type groupMetric struct{ group, metric string }

// complete adds to a round the samples that nodes no longer return, but whose successors are not
// overdue. Once another number of instances shares the load, they are left out: their sum would count
// load twice, or miss some. It returns the metrics that have nothing new.
func (p pushedSamples) complete(s *fsm.State, c *collection, now time.Time) map[groupMetric]bool {
	serving := servingCounts{}
	for _, samples := range c.byGroup {
		for _, m := range samples {
			if m.Instance != "" && !isShare(m.Metric) && !isProxied(m.Metric) && !isSessionLoad(m.Metric) {
				p.note(m, serving.of(s, m.Group), now)
			}
		}
	}

	current := map[groupMetric][]*pushedSeries{}
	for key, series := range p {
		i, exists := s.Instances.Get(key.instance)
		age, isCollected := now.Sub(series.arrivedAt), series.collectedAt.Equal(now)
		if !exists || i.State.Terminal() || (age > policy.MaxSampleGap && !isCollected) {
			delete(p, key)
			continue
		}
		if !isCollected && age >= 2*series.gap {
			continue
		}

		if !isCollected && series.serving == serving.of(s, key.group) {
			c.byGroup[key.group] = append(c.byGroup[key.group], &series.newest)
		}
		metric := groupMetric{key.group, key.metric}
		current[metric] = append(current[metric], series)
	}

	repeated := map[groupMetric]bool{}
	for metric, list := range current {
		repeated[metric] = !countPeriod(list)
	}
	return repeated
}

// servingCounts holds the number of serving instances by group, for one round.
type servingCounts map[string]int

func (counts servingCounts) of(s *fsm.State, group string) int {
	n, isCounted := counts[group]
	if isCounted {
		return n
	}

	for _, i := range s.InstancesOf(group) {
		if i.Serves() {
			n++
		}
	}
	counts[group] = n
	return n
}

// note records a collected sample.
func (p pushedSamples) note(m *MetricSample, serving int, now time.Time) {
	key := seriesKey{m.Group, m.Metric, m.Instance}
	series, known := p[key]
	switch {
	case !known:
		series = &pushedSeries{newest: *m, arrivedAt: now, serving: serving}
		p[key] = series
	case m.At.After(series.newest.At):
		if now.After(series.arrivedAt) { // several nodes may each return a sample in one round
			series.gap = now.Sub(series.arrivedAt)
		}
		series.newest, series.arrivedAt, series.counted = *m, now, false
		series.serving = serving
	}
	series.collectedAt = now
}

// countPeriod reports whether at least half of the instances have a sample that was in no period
// yet, and then counts their samples. Waiting for all would let one stuck instance prevent a scale-out.
func countPeriod(list []*pushedSeries) bool {
	fresh := 0
	for _, series := range list {
		if !series.counted {
			fresh++
		}
	}
	if 2*fresh < len(list) {
		return false
	}

	for _, series := range list {
		series.counted = true
	}
	return true
}
