package keymetrics

import (
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/durablekeys"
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

// observeAsking records a turn's waits for answers. Only the diagnosis gets them, because each pair of groups has its own.
func (m *Metrics) observeAsking(series phaseSeries, o *turns.Outcome) {
	for group, waited := range o.Waits {
		if p := m.askingPhase(series, group); p != nil && group != o.Unanswered {
			p.successes.Observe(waited)
		}
	}
	if p := m.askingPhase(series, o.Unanswered); p != nil {
		p.failures.Add(1)
	}
}

// askingPhase returns the phase for an asked group; nil if no such group exists, because a program may compute any name.
func (m *Metrics) askingPhase(series phaseSeries, group string) *phase {
	if !m.cluster.State().Groups.Has(group) {
		return nil
	}

	p, exists := series.asking.Load(group)
	if !exists {
		p, _ = series.asking.LoadOrStore(group, &phase{name: durablekeys.AskingStage + group})
	}
	return p.(*phase)
}

// TakePhases calls visit for each phase of each kind of turn, with the successes and the failures since its last call.
func (m *Metrics) TakePhases(visit func(group, kind, phase string, successes elapsed.Times, failures uint64)) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for k, series := range m.series {
		phases := []*phase{series.queue, series.program, series.commit}
		for _, p := range series.asking.Range {
			phases = append(phases, p.(*phase))
		}

		for _, p := range phases {
			if p != nil {
				visit(k.group, k.kind, p.name, p.successes.Take(), p.failures.Swap(0))
			}
		}
	}
}
