package notify

import (
	"errors"

	"github.com/prometheus/client_golang/prometheus"
)

// Metrics are those of a [Loop]. Only a leader updates them.
type Metrics struct {
	messages, heartbeats, dropped *prometheus.CounterVec
	pending                       *prometheus.GaugeVec
}

// NewMetrics registers the metrics.
func NewMetrics(reg prometheus.Registerer) (*Metrics, error) {
	m := &Metrics{
		messages: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "paceline_notifier_messages_total", Help: "Messages that this node posted as the leader, by result: ok or error.",
		}, []string{"notifier", "result"}),
		heartbeats: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "paceline_notifier_heartbeats_total", Help: "Heartbeats that this node sent as the leader, by result: ok or error.",
		}, []string{"notifier", "result"}),
		dropped: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "paceline_notifier_dropped_events_total", Help: "Events that overflowed an outbox, counted when a message reports them.",
		}, []string{"notifier"}),
		pending: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "paceline_notifier_pending_events", Help: "Events that wait for delivery; exported by the leader only.",
		}, []string{"notifier"}),
	}
	return m, errors.Join(reg.Register(m.messages), reg.Register(m.heartbeats), reg.Register(m.dropped), reg.Register(m.pending))
}

// forget removes the series of a deleted notifier.
func (m *Metrics) forget(notifier string) {
	labels := prometheus.Labels{"notifier": notifier}
	m.messages.DeletePartialMatch(labels)
	m.heartbeats.DeletePartialMatch(labels)
	m.dropped.DeletePartialMatch(labels)
	m.pending.DeletePartialMatch(labels)
}

func resultOf(err error) string {
	if err != nil {
		return "error"
	}
	return "ok"
}
