package keymetrics

import (
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/internal/elapsed"
)

// phase measures one phase of one kind of a group's turns, for Prometheus and for the diagnosis.
type phase struct {
	name      string
	histogram prometheus.Observer
	successes elapsed.Meter
	failures  atomic.Uint64
}

func (m *Metrics) newPhase(k turnKind, name string) *phase {
	return &phase{name: name, histogram: m.phases.WithLabelValues(k.group, k.kind, name)}
}

func (p *phase) observe(took time.Duration, o *turns.Outcome) {
	p.histogram.Observe(took.Seconds())
	if o.HasFailed() {
		p.failures.Add(1)
	} else {
		p.successes.Observe(took)
	}
}

// TakePhases calls visit for each phase of each kind of turn, with the successes and the failures since its last call.
func (m *Metrics) TakePhases(visit func(group, kind, phase string, successes elapsed.Times, failures uint64)) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for k, series := range m.series {
		for _, p := range []*phase{series.queue, series.program, series.commit} {
			if p != nil {
				visit(k.group, k.kind, p.name, p.successes.Take(), p.failures.Swap(0))
			}
		}
	}
}
