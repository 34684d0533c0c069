package keymetrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/durablekeys/listeners"
)

var (
	listenersOpen   = prometheus.NewDesc("paceline_listeners_open", "Listeners of durable keys whose connections this node holds.", []string{"group"}, nil)
	listenersClosed = prometheus.NewDesc("paceline_listeners_closed_total",
		"Listeners whose connections have ended at this node, by the reason that their closing turns get.", []string{"group", "reason"}, nil)
	closingsFailing = prometheus.NewDesc("paceline_listeners_closing_turns_failing",
		"Closing turns that keep failing at this node, or wait for a version that handles listeners, up to 1,000.", []string{"group"}, nil)
)

// Listeners exports the listeners that a node holds. [Turns] has their turns.
type Listeners struct{ Client *listeners.Client }

// Describe implements [prometheus.Collector].
func (Listeners) Describe(out chan<- *prometheus.Desc) {
	out <- listenersOpen
	out <- listenersClosed
}

// Collect implements [prometheus.Collector].
func (c Listeners) Collect(out chan<- prometheus.Metric) {
	for count, n := range c.Client.Counts() {
		if count.Reason == "" {
			out <- prometheus.MustNewConstMetric(listenersOpen, prometheus.GaugeValue, float64(n), count.Group)
		} else {
			out <- prometheus.MustNewConstMetric(listenersClosed, prometheus.CounterValue, float64(n), count.Group, string(count.Reason))
		}
	}
}
