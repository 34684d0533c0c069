package nodereport

import (
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

// DurableKeys adds the troubled work and the long queues of a node's durable keys.
func DurableKeys(r *diagnosis.Report, s *scheduler.Scheduler) {
	for topic, report := range s.Reports() {
		if report.Failing > 0 || report.Delay > 0 || report.HealthyKeys > 0 || report.GaveUpLately > 0 {
			r.AddWork(topic.Group, topic.Kind, workOf(topic.Kind, report))
		}
	}
	r.LongQueues = s.LongQueues()
}

// workOf returns what `status` needs to know of a kind of work.
func workOf(kind string, r scheduler.Report) diagnosis.Work {
	w := diagnosis.Work{
		Failing: r.Failing - r.Unhandled, Unhandled: r.Unhandled, TimedOut: r.TimedOut, Moved: r.Moved, Parked: r.Parked, Delay: r.Delay,
		Retrying: r.Retrying, FailingKeys: r.FailingKeys, HealthyKeys: r.HealthyKeys, GaveUp: r.GaveUpLately, IsStalled: r.IsStalled,
	}
	if kind != durablekeys.KindResult { // a result does not wait for the slots of tasks
		w.Late = r.Late
	}

	for _, f := range r.Examples {
		w.Add(diagnosis.Work{Keys: [][]byte{[]byte(f.Key)}, Since: f.Due})
		if kind == durablekeys.KindMessage {
			w.Examples = append(w.Examples, diagnosis.FailingMessage{
				From: []byte(f.Key), ToGroup: f.ToGroup, To: []byte(f.To), Due: f.Due, Failures: f.Count, Error: f.Error, NextTry: f.NextTry,
			})
		}
	}
	return w
}
