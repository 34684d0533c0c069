package nodereport

import (
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

// DurableKeys adds the troubled work and the long queues of a node's durable keys.
func DurableKeys(r *diagnosis.Report, s *scheduler.Scheduler) {
	reports := s.Reports()
	r.FailingAlarms, r.LateAlarms, r.Messages = troubledWork(reports)
	r.Tasks, r.Closings = troubledTasks(reports), troubledClosings(reports)
	r.LongQueues = s.LongQueues()
}

// work has the scheduler's reports.
type work = map[scheduler.Topic]scheduler.Report

// troubledWork returns, by group, what `status` needs to know of the alarms and messages at this node.
func troubledWork(reports work) (failing map[string]diagnosis.FailingAlarms, late map[string]time.Duration, messages map[string]diagnosis.Messages) {
	failing, late, messages = map[string]diagnosis.FailingAlarms{}, map[string]time.Duration{}, map[string]diagnosis.Messages{}
	for topic, r := range reports {
		if topic.Kind == durablekeys.KindAlarm && r.Failing > 0 {
			failing[topic.Group] = failingAlarmsOf(r)
		}
		if topic.Kind == durablekeys.KindAlarm && r.Late > 0 {
			late[topic.Group] = r.Late
		}
		if topic.Kind == durablekeys.KindMessage && (r.Failing > 0 || r.Delay > 0) {
			messages[topic.Group] = messagesOf(r)
		}
	}
	return failing, late, messages
}

func failingAlarmsOf(r scheduler.Report) diagnosis.FailingAlarms {
	failing := diagnosis.FailingAlarms{Count: r.Failing, TimedOut: r.TimedOut, Moved: r.Moved}
	for _, example := range r.Examples {
		failing.Keys = append(failing.Keys, []byte(example.Key))
		if failing.Since.IsZero() || example.Due.Before(failing.Since) {
			failing.Since = example.Due
		}
	}
	return failing
}

func messagesOf(r scheduler.Report) diagnosis.Messages {
	m := diagnosis.Messages{Failing: r.Failing, Delay: r.Delay, IsAtLimit: r.Late > 0}
	for _, f := range r.Examples {
		m.Examples = append(m.Examples, diagnosis.FailingMessage{
			From: []byte(f.Key), ToGroup: f.ToGroup, To: []byte(f.To), Due: f.Due, Failures: f.Count, Error: f.Error, NextTry: f.NextTry,
		})
	}
	return m
}

// troubledTasks returns, by group, what `status` needs to know of the tasks and results at this node.
func troubledTasks(reports work) map[string]diagnosis.Tasks {
	byGroup := map[string]diagnosis.Tasks{}
	for topic, r := range reports {
		isTask := topic.Kind == durablekeys.KindTask
		if (!isTask && topic.Kind != durablekeys.KindResult) || (r.Failing == 0 && r.Late == 0) {
			continue
		}

		t := byGroup[topic.Group]
		t.Failing += r.Failing - r.Unhandled
		t.Unhandled += r.Unhandled
		for _, example := range r.Examples {
			t.Keys = append(t.Keys, []byte(example.Key))
		}
		if isTask {
			t.Late = r.Late
		}
		byGroup[topic.Group] = t
	}
	return byGroup
}

// troubledClosings returns, by group, what `status` needs to know of the closing turns at this node.
func troubledClosings(reports work) map[string]diagnosis.Closings {
	byGroup := map[string]diagnosis.Closings{}
	for topic, r := range reports {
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
