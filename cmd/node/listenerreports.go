package node

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/listeners"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

var (
	listenersOpen   = prometheus.NewDesc("paceline_listeners_open", "Listeners of durable keys whose connections this node holds.", []string{"group"}, nil)
	listenersClosed = prometheus.NewDesc("paceline_listeners_closed_total",
		"Listeners whose connections have ended at this node, by the reason that their closing turns get.", []string{"group", "reason"}, nil)
	closingsFailing = prometheus.NewDesc("paceline_listeners_closing_turns_failing",
		"Closing turns that keep failing at this node, or wait for a version that handles listeners, up to 1,000.", []string{"group"}, nil)
)

// listenerCollector exports the listeners that a node holds. [turnCollector] has their turns.
type listenerCollector struct{ client *listeners.Client }

// Describe implements [prometheus.Collector].
func (listenerCollector) Describe(out chan<- *prometheus.Desc) {
	out <- listenersOpen
	out <- listenersClosed
}

// Collect implements [prometheus.Collector].
func (c listenerCollector) Collect(out chan<- prometheus.Metric) {
	for count, n := range c.client.Counts() {
		if count.Reason == "" {
			out <- prometheus.MustNewConstMetric(listenersOpen, prometheus.GaugeValue, float64(n), count.Group)
		} else {
			out <- prometheus.MustNewConstMetric(listenersClosed, prometheus.CounterValue, float64(n), count.Group, string(count.Reason))
		}
	}
}

// troubledClosings returns, by group, what `status` needs to know of the closing turns at this node.
func (n *Node) troubledClosings() map[string]diagnosis.Closings {
	byGroup := map[string]diagnosis.Closings{}
	for topic, r := range n.schedulerReports() {
		if topic.Kind != durablekeys.KindClose || r.Failing == 0 {
			continue
		}

		c := diagnosis.Closings{Failing: r.Failing - r.Unhandled, Unhandled: r.Unhandled}
		for _, example := range r.Examples {
			c.Keys = append(c.Keys, []byte(example.Key))
		}
		byGroup[topic.Group] = c
	}
	return byGroup
}
