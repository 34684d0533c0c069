// Package keymetrics exports a node's turns with their durations, its listeners, the repairs of durable keys, and its backlog of erasure. No label has a key.
package keymetrics

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
)

// Cluster is what the metrics need of the cluster.
type Cluster interface {
	State() *fsm.State
	// Now is the cluster's time.
	Now() time.Time
}

// Metrics is a [prometheus.Collector] for one node.
type Metrics struct {
	cluster Cluster
	backlog func() durablekeys.ErasureBacklog

	phases     *prometheus.HistogramVec
	indexReads *prometheus.HistogramVec
	repairs    *prometheus.CounterVec

	mu sync.RWMutex
	// groups are those that have series, which are deleted with their data.
	groups map[string]bool
	series map[turnKind]phaseSeries
}

type turnKind struct{ group, kind string }

// phaseSeries are the phases of one kind of a group's turns. commit is nil for tasks.
type phaseSeries struct {
	queue, program, commit *phase
	// asking has a *phase for each group that the turns have asked.
	asking *sync.Map
}

var erasureBacklog = prometheus.NewDesc("paceline_erasure_backlog_seconds",
	"For how long this node's files may have had deleted values of durable keys. The daily erasure keeps it below a day.", nil, nil)

// The results of a repair, and of a read of an index.
const (
	succeeded = "ok"
	failed    = "failed"
)

// New returns the metrics of a node. backlog is that of its [durablekeys.Eraser].
func New(cluster Cluster, backlog func() durablekeys.ErasureBacklog) *Metrics {
	return &Metrics{
		cluster: cluster,
		backlog: backlog,
		groups:  map[string]bool{},
		series:  map[turnKind]phaseSeries{},
		phases: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "paceline_turns_phase_seconds",
			Help:    "Time that this node's turns have spent in each phase: in the queue for their key and a slot, in the program, waiting for their commit, and in reads of other keys and of indexes. A GET, a HEAD or a question has no queue. A task, and a turn that writes nothing, have no commit.",
			Buckets: []float64{.001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 10, 60, 600},
		}, []string{"group", "kind", "phase"}),
		indexReads: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "paceline_index_read_seconds",
			Help:    "Time that this node's turns have waited for each read of an index, by kind (page, count or sum) and result: ok or failed.",
			Buckets: []float64{.001, .0025, .005, .01, .025, .05, .1, .25, 1, 10},
		}, []string{"group", "kind", "result"}),
		repairs: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "paceline_repairs_total",
			Help: "Changes of durable keys that operators have sent to this node, such as by durable set, import or retry, by result: ok or failed.",
		}, []string{"group", "result"}),
	}
}

// ObserveTurn records the phases that a turn has had. The waits that it has skipped would hide the slow ones of others.
func (m *Metrics) ObserveTurn(o *turns.Outcome) {
	series := m.seriesOf(turnKind{o.Group, o.Kind})
	skipsCommit := o.Result == durablekeys.TurnFailed || o.Result == durablekeys.TurnRead || o.Result == durablekeys.TurnReplayed

	if !o.OnlyReads {
		series.queue.observe(o.InQueue, o)
	}
	if o.InProgram > 0 {
		series.program.observe(o.InProgram, o)
	}
	if o.InReads > 0 { // most groups never need this series
		m.phases.WithLabelValues(o.Group, o.Kind, "reads").Observe(o.InReads.Seconds())
		m.observeAsking(series, o)
	}
	if !skipsCommit && series.commit != nil {
		series.commit.observe(o.InCommit, o)
	}

	for _, read := range o.Listed { // the index is no label, because a program may compute its name
		result := succeeded
		if read.HasFailed {
			result = failed
		}
		m.indexReads.WithLabelValues(o.Group, read.Kind, result).Observe(read.Took.Seconds())
	}
}

// seriesOf returns the histograms of a kind. Only the first call resolves their labels.
func (m *Metrics) seriesOf(k turnKind) phaseSeries {
	m.mu.RLock()
	series, exists := m.series[k]
	m.mu.RUnlock()
	if exists {
		return series
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	if series, exists := m.series[k]; exists {
		return series
	}

	series.asking = &sync.Map{}
	series.queue = m.newPhase(k, "queue")
	series.program = m.newPhase(k, "program")
	if k.kind != durablekeys.KindTask {
		series.commit = m.newPhase(k, "commit")
	}
	m.series[k], m.groups[k.group] = series, true
	return series
}

// CountRepairs returns a repairer that counts the results of another.
func (m *Metrics) CountRepairs(r durablekeys.Repairer) durablekeys.Repairer {
	return countedRepairer{r, m}
}

type countedRepairer struct {
	durablekeys.Repairer
	metrics *Metrics
}

// Repair implements [durablekeys.Repairer].
func (c countedRepairer) Repair(ctx context.Context, data *fsm.Keyspace, repairs []durablekeys.Repair) []durablekeys.Repaired {
	results := c.Repairer.Repair(ctx, data, repairs)
	c.metrics.countRepairs(data.Durable, results)
	return results
}

func (m *Metrics) countRepairs(group string, results []durablekeys.Repaired) {
	for _, r := range results {
		result := succeeded
		if r.Err != nil {
			result = failed
		}
		m.repairs.WithLabelValues(group, result).Inc()
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	m.groups[group] = true
}

// Describe implements [prometheus.Collector].
func (m *Metrics) Describe(out chan<- *prometheus.Desc) {
	m.phases.Describe(out)
	m.indexReads.Describe(out)
	m.repairs.Describe(out)
	out <- erasureBacklog
}

// Collect implements [prometheus.Collector].
func (m *Metrics) Collect(out chan<- prometheus.Metric) {
	m.followGroups(m.cluster.State())
	m.phases.Collect(out)
	m.indexReads.Collect(out)
	m.repairs.Collect(out)

	var age time.Duration
	if since := m.backlog().Since; !since.IsZero() {
		age = max(0, m.cluster.Now().Sub(since))
	}
	out <- prometheus.MustNewConstMetric(erasureBacklog, prometheus.GaugeValue, age.Seconds())
}

// followGroups deletes the series of groups without data. It begins the others' counters at 0, or no query would show a first repair.
func (m *Metrics) followGroups(st *fsm.State) {
	m.mu.Lock()
	defer m.mu.Unlock()

	for group := range m.groups {
		if _, hasData := st.DurableData(group); !hasData {
			delete(m.groups, group)
			m.phases.DeletePartialMatch(prometheus.Labels{"group": group})
			m.indexReads.DeletePartialMatch(prometheus.Labels{"group": group})
			m.repairs.DeletePartialMatch(prometheus.Labels{"group": group})
		}
	}
	maps.DeleteFunc(m.series, func(k turnKind, _ phaseSeries) bool { return !m.groups[k.group] })

	for _, k := range st.Keyspaces.All() {
		if k.IsDurableData() {
			m.repairs.WithLabelValues(k.Durable, succeeded)
			m.repairs.WithLabelValues(k.Durable, failed)
			m.groups[k.Durable] = true
		}
	}
}
