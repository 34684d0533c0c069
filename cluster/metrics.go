package cluster

import (
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/fsm"
)

// metrics are the node's metrics. All of them exist from the start.
type metrics struct {
	all        []prometheus.Collector
	proposals  map[string]prometheus.Counter // by outcome
	latency    prometheus.Histogram
	commit     prometheus.Histogram
	batchSize  prometheus.Histogram
	logStore   prometheus.Histogram
	heartbeats prometheus.Histogram
	queueDepth prometheus.Gauge
	retries    prometheus.Counter
	changes    prometheus.Counter
	transfers  prometheus.Counter
	readRounds prometheus.Counter
	readers    prometheus.Counter
	matches    prometheus.Counter
	mismatches prometheus.Counter
	heals      prometheus.Counter
	handovers  prometheus.Counter
	elections  prometheus.Counter
	replaced   prometheus.Counter
	searches   prometheus.Counter
	unsealed   prometheus.Counter
}

var latencyBuckets = prometheus.ExponentialBuckets(0.0002, 2, 16)

func metricOpts(name, help string) prometheus.Opts {
	return prometheus.Opts{Namespace: "paceline", Subsystem: "cluster", Name: name, Help: help}
}

func newMetrics() *metrics {
	proposals := prometheus.NewCounterVec(prometheus.CounterOpts(metricOpts("proposals_total", "Writes accepted by this node, by outcome: ok, rejected (by the state machine, as for a stale revision), error, no_leader, unknown or refused.")), []string{"outcome"})
	queueDepth := prometheus.NewGauge(prometheus.GaugeOpts(metricOpts("queue_commands", "Writes waiting to be sent to the leader.")))
	all := []prometheus.Collector{proposals, queueDepth}
	counter := func(name, help string) prometheus.Counter {
		c := prometheus.NewCounter(prometheus.CounterOpts(metricOpts(name, help)))
		all = append(all, c)
		return c
	}
	histogram := func(name, help string, buckets []float64) prometheus.Histogram {
		h := prometheus.NewHistogram(prometheus.HistogramOpts{Namespace: "paceline", Subsystem: "cluster", Name: name, Help: help, Buckets: buckets})
		all = append(all, h)
		return h
	}
	m := &metrics{
		proposals: map[string]prometheus.Counter{}, queueDepth: queueDepth,
		latency:    histogram("proposal_seconds", "Time from accepting a write to returning its result.", latencyBuckets),
		commit:     histogram("commit_seconds", "Time from appending an entry to its commit, on the leader.", latencyBuckets),
		batchSize:  histogram("batch_commands", "Commands per batch sent by this node.", prometheus.ExponentialBuckets(1, 2, 11)),
		logStore:   histogram("log_store_seconds", "Duration of appends to the log store.", latencyBuckets),
		heartbeats: histogram("heartbeat_seconds", "Heartbeat round-trip time to followers, on the leader.", latencyBuckets),
		retries:    counter("forward_retries_total", "Retries of batches sent to the leader."),
		changes:    counter("leader_gains_total", "Times this node became the leader."),
		transfers:  counter("leader_transfers_total", "Times this node became the leader by a requested transfer, as in an upgrade or a graceful shutdown."),
		readRounds: counter("read_rounds_total", "Quorum rounds run by the leader to confirm strong reads."),
		readers:    counter("readers_total", "Strong and leader reads served by this node."),
		matches:    counter("digest_matches_total", "Comparisons in which every node that was asked reported the same state."),
		mismatches: counter("digest_mismatches_total", "State digest comparisons that found a mismatch."),
		heals:      counter("heals_total", "Times this node's state was replaced with a peer's."),
		handovers:  counter("disk_handovers_total", "Times this node gave up leadership because of a slow disk."),
		elections:  counter("crash_elections_total", "Elections started because the leader's process had exited."),
		replaced:   counter("committed_deletions_total", "Times a leader made this node delete committed entries. Acknowledged writes may be lost."),
		searches:   counter("admission_attempts_total", "Times this node, having no log, looked for a leader to admit it."),
		unsealed:   counter("unsealed_packets_total", "Gossip packets rejected because they were not encrypted with the cluster key."),
	}
	for _, o := range []string{"ok", "rejected", "error", "no_leader", "unknown", "refused"} {
		m.proposals[o] = proposals.WithLabelValues(o)
	}
	m.all = all
	return m
}

func asFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// rejections are the errors with which a healthy cluster responds to a write that it should not apply.
var rejections = []fsm.Kind{
	fsm.Invalid, fsm.NotFound, fsm.Conflict, fsm.NotOffered, fsm.StaleRevision, fsm.KeyReused, fsm.TooLarge, fsm.Unauthorized, fsm.Forbidden,
}

// outcomeOf returns the label for the end of a write.
func outcomeOf(res fsm.Result, err error) string {
	kind := fsm.KindOf(err)
	isLimitOfState := kind == fsm.Exhausted && res.Index != 0 // a full queue refuses a write before it has an entry
	if isLimitOfState || slices.Contains(rejections, kind) {
		return "rejected"
	}

	switch kind {
	case "":
		return "ok"
	case fsm.NoLeader:
		return "no_leader"
	case fsm.UnknownOutcome:
		return "unknown"
	case fsm.Exhausted, fsm.Unavailable:
		return "refused"
	}
	return "error"
}
