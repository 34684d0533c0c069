package scaling

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/fsm"
)

// Metrics counts what the loops do. One value serves all loops of a node.
type Metrics struct {
	evaluations  prometheus.Counter
	decisions    *prometheus.CounterVec
	proposals    *prometheus.CounterVec
	late         prometheus.Counter
	launches     prometheus.Counter
	replacements prometheus.Counter
	drains       prometheus.Counter
	displaced    prometheus.Counter
	nodesDown    prometheus.Counter
	failures     *prometheus.CounterVec
	questions    *prometheus.CounterVec
	suspected    prometheus.Gauge
	passes       prometheus.Histogram
	backoffs     prometheus.Gauge
	rollouts     *prometheus.CounterVec
}

// outcomes of a decision, as label values.
const (
	outcomeOut  = "scale_out"
	outcomeIn   = "scale_in"
	outcomeNone = "none"
)

// Answers to a question, as label values.
const (
	answerGood = "good"
	answerBad  = "bad"
	answerNone = "nobody_asked"
)

// Loops, as label values.
const (
	loopReconciler  = "reconciler"
	loopAutoscaler  = "autoscaler"
	loopNodeWatcher = "node_watcher"
)

// NewMetrics registers the package's series, all of them at zero.
func NewMetrics(reg prometheus.Registerer) (*Metrics, error) {
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Name: "paceline_scaling_" + name, Help: help})
	}
	vec := func(name, help, label string, values ...string) *prometheus.CounterVec {
		v := prometheus.NewCounterVec(prometheus.CounterOpts{Name: "paceline_scaling_" + name, Help: help}, []string{label})
		for _, value := range values {
			v.WithLabelValues(value)
		}
		return v
	}
	m := &Metrics{
		evaluations: counter("evaluations_total", "Groups evaluated by the autoscaler."),
		decisions:   vec("decisions_total", "Decisions recorded, by outcome.", "outcome", outcomeOut, outcomeIn, outcomeNone),
		proposals: vec("proposals_total", "Policy proposals in recorded decisions, by verdict.", "verdict",
			string(fsm.VerdictNoData), string(fsm.VerdictNotBreached), string(fsm.VerdictPending), string(fsm.VerdictCooldown),
			string(fsm.VerdictDisabled), string(fsm.VerdictProposed), string(fsm.VerdictWon)),
		rollouts:     vec("rollouts_total", "Completed rollouts, by outcome.", "outcome", string(fsm.RolloutSucceeded), string(fsm.RolloutRolledBack)),
		late:         counter("late_collections_total", "Evaluations that proceeded after metrics collection timed out."),
		launches:     counter("launches_total", "Instances placed."),
		replacements: counter("replacements_total", "Instances placed to replace failed, lost, unhealthy or moved instances."),
		drains:       counter("drains_total", "Instance drains started."),
		displaced:    counter("displacements_total", "Instances stopped to give their capacity to a group below its minimum."),
		nodesDown:    counter("nodes_down_total", "Nodes declared down."),
		failures:     vec("loop_failures_total", "Failed Raft proposals from the leader's control loops, by loop.", "loop", loopReconciler, loopAutoscaler, loopNodeWatcher),
		questions: vec("confirmations_total", "Unhealthy instances rechecked from another node before replacement, by result.",
			"answer", answerGood, answerBad, answerNone),
		suspected: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "paceline_scaling_suspect_instances",
			Help: "Unhealthy instances not being replaced because a recheck from another node passed or is pending.",
		}),
		passes: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "paceline_scaling_reconcile_seconds", Help: "Time to plan a reconcile pass.",
			Buckets: prometheus.ExponentialBuckets(0.00025, 4, 8),
		}),
		backoffs: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "paceline_scaling_backoff_groups", Help: "Groups currently in crash-loop backoff.",
		}),
	}
	for _, c := range []prometheus.Collector{
		m.evaluations, m.decisions, m.proposals, m.late, m.launches, m.replacements,
		m.drains, m.displaced, m.nodesDown, m.failures, m.questions, m.suspected, m.passes, m.backoffs, m.rollouts,
	} {
		if err := reg.Register(c); err != nil {
			return nil, err
		}
	}
	return m, nil
}

// unregistered metrics serve a loop that was given none.
func unregistered() *Metrics {
	m, err := NewMetrics(prometheus.NewRegistry())
	if err != nil { // a fresh registry refuses nothing
		panic(err)
	}
	return m
}

func (m *Metrics) planned(p *Plan, took time.Duration) {
	m.passes.Observe(took.Seconds())
	held := 0
	for _, g := range p.Groups {
		if g.Backoff.Held > 0 {
			held++
		}
	}
	m.backoffs.Set(float64(held))
}

func (m *Metrics) asked(by string, err error) {
	answer := answerGood
	switch {
	case by == "":
		answer = answerNone
	case err != nil:
		answer = answerBad
	}
	m.questions.WithLabelValues(answer).Inc()
}

func (m *Metrics) carriedOut(c fsm.Command) {
	switch c := c.(type) {
	case fsm.LaunchInstances:
		m.launches.Add(float64(len(c.Launches)))
		if c.Replaces {
			m.replacements.Add(float64(len(c.Launches)))
		}
	case fsm.AdvanceRollout:
		if c.State.Terminal() {
			m.rollouts.WithLabelValues(string(c.State)).Inc()
		}
	case fsm.StopInstances:
		m.drains.Add(float64(len(c.Instances)))
		if c.DisplacedBy != "" {
			m.displaced.Add(float64(len(c.Instances)))
		}
	}
}

func (m *Metrics) decided(d *fsm.Evaluation) {
	outcome := outcomeNone
	switch {
	case d.To > d.From:
		outcome = outcomeOut
	case d.To < d.From:
		outcome = outcomeIn
	}
	m.decisions.WithLabelValues(outcome).Inc()
	for _, q := range d.Findings {
		m.proposals.WithLabelValues(string(q.Verdict)).Inc()
	}
}
