package keymetrics

import (
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/durablekeys/turns"
)

// Turns exports the turns that a node runs, and the alarms and messages that it delivers.
type Turns struct {
	Scheduler *scheduler.Scheduler
	Runner    *turns.Runner
}

var (
	turnsTotal = prometheus.NewDesc("paceline_turns_total",
		"Turns that this node has run, by kind (request, message, alarm, task, result, open, frame or close) and result: committed, read, replayed from a receipt, or failed. A task that gives up with an error is committed.",
		[]string{"group", "kind", "result"}, nil)
	turnsWaiting  = prometheus.NewDesc("paceline_turns_waiting", "Turns that wait at this node for another turn of their key.", []string{"group"}, nil)
	turnsDeferred = prometheus.NewDesc("paceline_turns_deferred", "Deferred requests whose clients wait at this node for a later turn's response.", []string{"group"}, nil)
	turnsParked   = prometheus.NewDesc("paceline_turns_parked",
		"Alarms, messages, tasks, results and closing turns that have crashed their owners, and wait at this node for the next version or a retry, up to 1,000 of each kind.",
		[]string{"group", "kind"}, nil)

	alarmDeliveries = prometheus.NewDesc("paceline_alarm_deliveries_total",
		"Alarms of durable keys that this node has sent to their owners, by result: delivered or failed.", []string{"group", "result"}, nil)
	alarmsInFlight = prometheus.NewDesc("paceline_alarms_in_flight", "Alarms that this node is delivering.", []string{"group"}, nil)
	alarmsFailing  = prometheus.NewDesc("paceline_alarms_failing", "Alarms that keep failing at this node, up to 1,000.", []string{"group"}, nil)
	alarmDelay     = prometheus.NewDesc("paceline_alarm_delay_seconds", "For how long the oldest alarm has been due that this node has not sent yet.", []string{"group"}, nil)

	messagesDelivered = prometheus.NewDesc("paceline_messages_delivered_total", "Messages between durable keys that this node has delivered.", []string{"group"}, nil)
	messagesFailed    = prometheus.NewDesc("paceline_messages_failed_total", "Deliveries of messages that have failed at this node, and are retried.", []string{"group"}, nil)
	messagesFailing   = prometheus.NewDesc("paceline_messages_failing",
		"Messages that keep failing at this node, up to 1,000. Each holds up the later ones between its two keys.", []string{"group"}, nil)
	messagesDuePairs = prometheus.NewDesc("paceline_messages_due_pairs",
		"Pairs of keys whose messages this node is delivering, or has queued for their receivers.", []string{"group"}, nil)
	messagesDelay = prometheus.NewDesc("paceline_messages_delay_seconds",
		"For how long the oldest message has been due that this node has not delivered yet, leaving out those that fail.", []string{"group"}, nil)
)

var (
	tasksRunning = prometheus.NewDesc("paceline_tasks_running", "Tasks of durable keys that this node is running.", []string{"group"}, nil)
	tasksFailing = prometheus.NewDesc("paceline_tasks_failing",
		"Tasks and results that keep failing at this node, or wait for a version that handles tasks, up to 1,000 of each kind.", []string{"group", "kind"}, nil)
	tasksGaveUp = prometheus.NewDesc("paceline_tasks_gave_up_total", "Tasks whose last attempt has failed at this node.", []string{"group"}, nil)
	tasksDelay  = prometheus.NewDesc("paceline_tasks_delay_seconds",
		"For how long the oldest task or result has been due that this node has not sent yet, leaving out the retries of tasks that are queued for a slot.", []string{"group", "kind"}, nil)
)

// parkableKinds leaves out tasks, which end with their last attempt.
var parkableKinds = []string{durablekeys.KindAlarm, durablekeys.KindMessage, durablekeys.KindResult, durablekeys.KindClose}

// Describe implements [prometheus.Collector].
func (Turns) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		turnsTotal, turnsWaiting, turnsDeferred, turnsParked, alarmDeliveries, alarmsInFlight, alarmsFailing, alarmDelay,
		messagesDelivered, messagesFailed, messagesFailing, messagesDuePairs, messagesDelay,
		tasksRunning, tasksFailing, tasksGaveUp, tasksDelay, closingsFailing,
	} {
		out <- d
	}
}

// Collect implements [prometheus.Collector].
func (c Turns) Collect(out chan<- prometheus.Metric) {
	counter := func(d *prometheus.Desc, n uint64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(n), labels...)
	}
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}

	for count, n := range c.Runner.Counts() {
		counter(turnsTotal, n, count.Group, count.Kind, count.Result)
	}

	waiting := map[string]int{}
	for topic, r := range c.Scheduler.Reports() {
		waiting[topic.Group] += r.Waiting
		if slices.Contains(parkableKinds, topic.Kind) {
			gauge(turnsParked, float64(r.Parked), topic.Group, topic.Kind)
		}

		switch topic.Kind {
		case durablekeys.KindAlarm:
			counter(alarmDeliveries, r.Delivered, topic.Group, "delivered")
			counter(alarmDeliveries, r.Failed, topic.Group, "failed")
			gauge(alarmsInFlight, float64(r.Running), topic.Group)
			gauge(alarmsFailing, float64(r.Failing), topic.Group)
			gauge(alarmDelay, r.Delay.Seconds(), topic.Group)
		case durablekeys.KindMessage:
			counter(messagesDelivered, r.Delivered, topic.Group)
			counter(messagesFailed, r.Failed, topic.Group)
			gauge(messagesFailing, float64(r.Failing), topic.Group)
			gauge(messagesDuePairs, float64(r.Jobs), topic.Group)
			gauge(messagesDelay, r.Delay.Seconds(), topic.Group)
		case durablekeys.KindTask:
			gauge(tasksRunning, float64(r.Running), topic.Group)
			counter(tasksGaveUp, r.GaveUp, topic.Group)
			fallthrough
		case durablekeys.KindResult:
			gauge(tasksFailing, float64(r.Failing), topic.Group, topic.Kind)
			gauge(tasksDelay, r.Delay.Seconds(), topic.Group, topic.Kind)
		case durablekeys.KindClose:
			gauge(closingsFailing, float64(r.Failing), topic.Group)
		}
	}
	for group, n := range waiting {
		gauge(turnsWaiting, float64(n), group)
	}
	for group, n := range c.Runner.Waiters() {
		gauge(turnsDeferred, float64(n), group)
	}
}
