package cluster

import (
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
	readRounds prometheus.Counter
	readers    prometheus.Counter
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
	proposals := prometheus.NewCounterVec(prometheus.CounterOpts(metricOpts("proposals_total", "Writes accepted by this node, by what became of them.")), []string{"outcome"})
	queueDepth := prometheus.NewGauge(prometheus.GaugeOpts(metricOpts("queue_commands", "Writes that wait to be sent.")))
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
		latency:    histogram("proposal_seconds", "Time from accepting a write to its answer.", latencyBuckets),
		commit:     histogram("commit_seconds", "Time from appending an entry to its commit, on the leader.", latencyBuckets),
		batchSize:  histogram("batch_commands", "Commands in a batch of this node.", prometheus.ExponentialBuckets(1, 2, 11)),
		logStore:   histogram("log_store_seconds", "Time of an append to the log store.", latencyBuckets),
		heartbeats: histogram("heartbeat_seconds", "Time until a follower has answered a heartbeat, on the leader.", latencyBuckets),
		retries:    counter("forward_retries_total", "Further attempts to have a batch committed."),
		changes:    counter("leader_gains_total", "Times that this node became the leader."),
		readRounds: counter("read_rounds_total", "Rounds in which the leader has asked the voters to confirm strong reads."),
		readers:    counter("readers_total", "Strong and leader reads answered by this node."),
		mismatches: counter("digest_mismatches_total", "Comparisons in which a node's state differed."),
		heals:      counter("heals_total", "Times that the state was replaced by that of a peer."),
		handovers:  counter("disk_handovers_total", "Times that leadership was given up because of a slow disk."),
		elections:  counter("crash_elections_total", "Elections started because the leader's process was seen dead."),
		replaced:   counter("committed_deletions_total", "Times that a leader made this node delete entries that were committed. Acknowledged writes may be lost."),
		searches:   counter("admission_attempts_total", "Times that this node, without a log of its own, looked for a leader to admit it."),
		unsealed:   counter("unsealed_packets_total", "Gossip packets that were refused because they were not sealed with the cluster key."),
	}
	for _, o := range []string{"ok", "error", "no_leader", "unknown", "refused"} {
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

// outcomeOf returns the label for the end of a write.
func outcomeOf(err error) string {
	switch fsm.KindOf(err) {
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
