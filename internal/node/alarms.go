package node

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/internal/diagnosis"
	"github.com/pacelinehq/paceline/internal/durablekeys/alarms"
)

// newAlarms makes what delivers the alarms of the durable keys whose stored shards this node leads.
func (n *Node) newAlarms() error {
	sender := n.env.AlarmSender
	if sender == nil && n.proxy != nil {
		sender = n.proxy
	}
	if n.store == nil || sender == nil {
		return nil
	}
	if n.turns != nil {
		sender = n.turns.runner.AlarmSender(sender)
	}

	n.alarms = alarms.New(alarms.Config{Node: n.cfg.Name, Cluster: n.cluster, Store: n.store.DurableKeys(), Sender: sender, Log: n.log})
	return n.reg.Register(alarmCollector{n.alarms})
}

func (n *Node) startAlarms(ctx context.Context) {
	if n.alarms != nil {
		n.wg.Go(func() { n.alarms.Run(ctx) })
	}
}

// alarmReports returns, by group, what this node knows of the alarms that it delivers.
func (n *Node) alarmReports() map[string]alarms.Report {
	if n.alarms == nil {
		return nil
	}
	return n.alarms.Reports()
}

// troubledAlarms returns, by group, the alarms that keep failing at this node, and the delay of those that wait for capacity.
func (n *Node) troubledAlarms() (failing map[string]diagnosis.FailingAlarms, late map[string]time.Duration) {
	failing, late = map[string]diagnosis.FailingAlarms{}, map[string]time.Duration{}
	for group, r := range n.alarmReports() {
		if r.Failing > 0 {
			failing[group] = failingAlarmsOf(r)
		}
		if r.Late > 0 {
			late[group] = r.Late
		}
	}
	return failing, late
}

func failingAlarmsOf(r alarms.Report) diagnosis.FailingAlarms {
	failing := diagnosis.FailingAlarms{Count: r.Failing, TimedOut: r.TimedOut, Moved: r.Moved}
	for _, example := range r.Examples {
		failing.Keys = append(failing.Keys, []byte(example.Key))
		if failing.Since.IsZero() || example.At.Before(failing.Since) {
			failing.Since = example.At
		}
	}
	return failing
}

// alarmCollector exports a node's deliveries of alarms.
type alarmCollector struct{ deliverer *alarms.Deliverer }

var (
	alarmDeliveries = prometheus.NewDesc("paceline_alarm_deliveries_total",
		"Alarms of durable keys that this node has sent to their owners, by result: delivered or failed.", []string{"group", "result"}, nil)
	alarmsInFlight = prometheus.NewDesc("paceline_alarms_in_flight", "Alarms that this node is delivering.", []string{"group"}, nil)
	alarmsFailing  = prometheus.NewDesc("paceline_alarms_failing", "Alarms that keep failing at this node, up to 1,000.", []string{"group"}, nil)
	alarmDelay     = prometheus.NewDesc("paceline_alarm_delay_seconds", "For how long the oldest alarm has been due that this node has not sent yet.", []string{"group"}, nil)
)

// Describe implements [prometheus.Collector].
func (alarmCollector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{alarmDeliveries, alarmsInFlight, alarmsFailing, alarmDelay} {
		out <- d
	}
}

// Collect implements [prometheus.Collector].
func (c alarmCollector) Collect(out chan<- prometheus.Metric) {
	for group, r := range c.deliverer.Reports() {
		out <- prometheus.MustNewConstMetric(alarmDeliveries, prometheus.CounterValue, float64(r.Delivered), group, "delivered")
		out <- prometheus.MustNewConstMetric(alarmDeliveries, prometheus.CounterValue, float64(r.Failed), group, "failed")
		out <- prometheus.MustNewConstMetric(alarmsInFlight, prometheus.GaugeValue, float64(r.InFlight), group)
		out <- prometheus.MustNewConstMetric(alarmsFailing, prometheus.GaugeValue, float64(r.Failing), group)
		out <- prometheus.MustNewConstMetric(alarmDelay, prometheus.GaugeValue, r.Delay.Seconds(), group)
	}
}
