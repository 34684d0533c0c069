package node

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/internal/diagnosis"
)

// troubledMessages returns, by group, what `status` needs to know of the messages at this node.
func (t *nodeTurns) troubledMessages() map[string]diagnosis.Messages {
	if t == nil {
		return nil
	}

	byGroup := map[string]diagnosis.Messages{}
	for group, r := range t.courier.Reports() {
		if r.Failing == 0 && r.Delay == 0 {
			continue
		}

		m := diagnosis.Messages{Failing: r.Failing, Delay: r.Delay}
		for _, f := range r.Examples {
			m.Examples = append(m.Examples, diagnosis.FailingMessage{
				From: []byte(f.From), To: []byte(f.To), Due: f.Due, Failures: f.Failures, Error: f.Error, NextTry: f.NextTry,
			})
		}
		byGroup[group] = m
	}

	for group, demand := range t.runner.Demand() {
		m := byGroup[group]
		m.IsAtLimit = demand > 0
		byGroup[group] = m
	}
	return byGroup
}

// turnCollector exports the turns that a node runs, and the messages that it delivers.
type turnCollector struct{ *nodeTurns }

var (
	turnsTotal = prometheus.NewDesc("paceline_turns_total",
		"Turns that this node has run, by kind (request, message or alarm) and result: committed, read, replayed from a receipt, or failed.",
		[]string{"group", "kind", "result"}, nil)
	turnsWaiting = prometheus.NewDesc("paceline_turns_waiting", "Turns that wait at this node for another turn of their key.", []string{"group"}, nil)

	messagesDelivered = prometheus.NewDesc("paceline_messages_delivered_total", "Messages between durable keys that this node has delivered.", []string{"group"}, nil)
	messagesFailed    = prometheus.NewDesc("paceline_messages_failed_total", "Deliveries of messages that have failed at this node, and are retried.", []string{"group"}, nil)
	messagesFailing   = prometheus.NewDesc("paceline_messages_failing",
		"Messages that keep failing at this node, up to 1,000. Each holds up the later ones between its two keys.", []string{"group"}, nil)
	messagesDuePairs = prometheus.NewDesc("paceline_messages_due_pairs",
		"Pairs of keys whose messages this node is delivering, or that wait for their delivery to begin.", []string{"group"}, nil)
	messagesDelay = prometheus.NewDesc("paceline_messages_delay_seconds",
		"For how long the oldest message has been due that this node has not delivered yet, leaving out those that fail.", []string{"group"}, nil)
)

// Describe implements [prometheus.Collector].
func (turnCollector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{turnsTotal, turnsWaiting, messagesDelivered, messagesFailed, messagesFailing, messagesDuePairs, messagesDelay} {
		out <- d
	}
}

// Collect implements [prometheus.Collector].
func (c turnCollector) Collect(out chan<- prometheus.Metric) {
	waiting := c.runner.Waiting()
	for count, n := range c.runner.Counts() {
		out <- prometheus.MustNewConstMetric(turnsTotal, prometheus.CounterValue, float64(n), count.Group, count.Kind, count.Result)
		waiting[count.Group] += 0 // so that the gauge stays while no turn waits
	}
	for group, n := range waiting {
		out <- prometheus.MustNewConstMetric(turnsWaiting, prometheus.GaugeValue, float64(n), group)
	}

	for group, r := range c.courier.Reports() {
		out <- prometheus.MustNewConstMetric(messagesDelivered, prometheus.CounterValue, float64(r.Delivered), group)
		out <- prometheus.MustNewConstMetric(messagesFailed, prometheus.CounterValue, float64(r.Failed), group)
		out <- prometheus.MustNewConstMetric(messagesFailing, prometheus.GaugeValue, float64(r.Failing), group)
		out <- prometheus.MustNewConstMetric(messagesDuePairs, prometheus.GaugeValue, float64(r.Due), group)
		out <- prometheus.MustNewConstMetric(messagesDelay, prometheus.GaugeValue, r.Delay.Seconds(), group)
	}
}
