package scheduler

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
)

const (
	// keepsFailing is the number of failures from which work is reported. They take about 15 s. A failure that has timed out, or
	// has taken slowFailure, is reported at once.
	keepsFailing = 5
	slowFailure  = 30 * time.Second
	// taskKeepsFailing is lower, because a task may have few attempts.
	taskKeepsFailing = 3
	// maxReportedPause is the longest pause during which a task counts as failing. With a longer one it waits as a delayed task
	// does, and a report would outlast its cancellation by as much.
	maxReportedPause = 2 * time.Minute
	// maxTracked bounds the failing work that is remembered for a group and kind, and maxExamples that which a report names.
	maxTracked  = 1000
	maxExamples = 3
	// retryGrace is how long after its next try was due failing work is forgotten. It is gone then, or another node delivers it.
	retryGrace = 10 * time.Second
	// lateAfter is from when work that waits for a slot is a demand for more instances.
	lateAfter = time.Second
	// warnEvery is the least time between two warnings about a group and kind.
	warnEvery = time.Minute
)

// Topic names a kind of work in a group. Its Kind is "" for clients' requests.
type Topic struct{ Group, Kind string }

// Report is what one node knows of a topic. The node that stores work counts its jobs and failures, and the node with its
// queue counts its wait.
type Report struct {
	// Delivered and Failed count the deliveries since the node started.
	Delivered, Failed uint64
	Jobs              int
	// Running counts the work that has its key, and Waiting that which waits for other work of its key.
	Running, Waiting int
	// LongestRun is for how long the oldest running work has had its key.
	LongestRun time.Duration
	// Delay is for how long the oldest work has been due that has not begun. Late is that of the work which lacks a slot.
	// The retries of tasks have neither.
	Delay, Late time.Duration
	// Demand is the number of late keys that more instances could take, up to the slots of each owner.
	Demand int
	// Failing counts the work that keeps failing, up to 1,000. Examples are those with the most failures.
	Failing  int
	Examples []Failing
	// Of that work, TimedOut counts that whose last delivery has timed out, and Moved that which another node delivers next.
	// That node may count it too.
	TimedOut, Moved int
	// Unhandled counts the work that waits for a version that handles its kind.
	Unhandled int
	// Parked counts the work that is not sent, because it has crashed too many owners.
	Parked int
	// Retrying counts the failing tasks that harm no owner. FailingKeys counts the keys of those that have not failed more often than
	// the default attempts allow, so it leaves out the servers that have been dead for long.
	Retrying, FailingKeys int
	TaskHealth
}

// Failing is work that keeps failing. Its keys are those of [entries.Due], and need not be UTF-8.
type Failing struct {
	Key, ToGroup, To string
	durablekeys.Failure
	NextTry time.Time
}

// tally counts the jobs of a topic.
type tally struct {
	delivered, failed uint64
	failing           map[jobID]Failing
	warnedAt          time.Time
	// runs is empty for the kinds other than tasks.
	runs taskRuns
}

func (g *group) tallyOf(k *Kind) *tally {
	if g.tallies[k] == nil {
		g.tallies[k] = &tally{failing: map[jobID]Failing{}}
	}
	return g.tallies[k]
}

// record counts a job, and reports whether its failure is worth a warning.
func (t *tally) record(job Job, r Result, took time.Duration, now time.Time) (isNews bool) {
	if r.IsUnfinished { // the next job repeats this one, and is counted
		return false
	}

	delete(t.failing, job.id())
	t.delivered += uint64(r.Delivered)
	f := r.Failure
	showsHealth := r.Delivered > 0 || (f != nil && (f.IsAttempt || f.Status == durablekeys.StatusCrashed)) // a deploy or a lost node does not
	if job.Kind.IsTask && showsHealth {
		t.runs.add(job.Key, f, now)
	}
	if f == nil || f.Status == durablekeys.StatusPaused {
		return false
	}

	if !awaitsVersion(f.Status) {
		t.failed++
	}
	isLongPause := f.RetryIn > maxReportedPause && isHarmlessRetry(job.Kind, f.Status)
	if f.RetryIn == 0 || isLongPause { // the former was a task's last attempt
		return false
	}

	failsOften := f.Count >= keepsFailing || (job.Kind.IsTask && f.Count >= taskKeepsFailing)
	isSerious := failsOften || f.Status == durablekeys.StatusTimedOut || awaitsVersion(f.Status) || took >= slowFailure
	if isSerious && len(t.failing) < maxTracked {
		t.failing[job.id()] = Failing{Key: job.Key, ToGroup: job.ToGroup, To: job.To, Failure: *f, NextTry: now.Add(f.RetryIn)}
	}

	if isNews = now.Sub(t.warnedAt) >= warnEvery; isNews {
		t.warnedAt = now
	}
	return isNews
}

// awaitsVersion reports whether a status is that of work which was not sent, because its owner's version does not handle it.
func awaitsVersion(status int) bool {
	return status == durablekeys.StatusNoTasks || status == durablekeys.StatusNoListeners
}

// isHarmlessRetry reports whether work with a status is a task that has failed, and has left its owner running.
func isHarmlessRetry(k *Kind, status int) bool {
	wasSent := status != durablekeys.StatusParked && !awaitsVersion(status)
	return k.IsTask && wasSent && status != durablekeys.StatusCrashed
}

// Reports returns one for each topic that this node has seen.
func (s *Scheduler) Reports() map[Topic]Report {
	st, now := s.cluster.State(), s.cluster.Now()

	s.mu.Lock()
	defer s.mu.Unlock()

	reports := s.cfg.Queue.reports(now, s.isOfFailingKey)
	for name, g := range s.groups {
		if _, hasData := st.DurableData(name); !hasData && g.isIdle() {
			delete(s.groups, name)
			s.cfg.Queue.shares.Delete(name)
			continue
		}

		for n := range s.cfg.Kinds {
			kind := &s.cfg.Kinds[n]
			r := reports[Topic{name, kind.Name}]
			r.addJobs(g, kind, now)
			if !IsDeliverable(st, name) {
				r.Delay, r.Late, r.Demand = 0, 0, 0
			}

			t := g.tallyOf(kind)
			maps.DeleteFunc(t.failing, func(id jobID, f Failing) bool { return g.jobs[id] == nil && now.Sub(f.NextTry) > r.Delay+retryGrace })
			r.addTally(kind, t, func(key string) bool { return entries.LeaderOf(st, name, key) == s.cfg.Queue.node })
			if kind.IsTask {
				r.addRuns(&t.runs, now)
			}
			reports[Topic{name, kind.Name}] = r
		}
	}
	return reports
}

// isOfFailingKey reports whether work is a task of a key whose tasks fail. The caller has the lock.
func (s *Scheduler) isOfFailingKey(w *Work) bool {
	if g := s.groups[w.Group]; g != nil && w.Task != "" {
		for kind, t := range g.tallies {
			if kind.IsTask {
				return t.runs.isFailing(w.Key)
			}
		}
	}
	return false
}

// addRuns adds the health of tasks. Stalled tasks are no demand.
func (r *Report) addRuns(runs *taskRuns, now time.Time) {
	runs.forget(now)
	r.TaskHealth = runs.health(r.Late, r.LongestRun, now)
	if r.IsStalled {
		r.Demand = 0
	}
}

// addJobs counts the jobs of a kind, and the delay of its work that waits in the store.
func (r *Report) addJobs(g *group, kind *Kind, now time.Time) {
	for _, job := range g.jobs {
		if job.Kind == kind {
			r.Jobs++
			r.Delay = max(r.Delay, job.Position.Time().Sub(job.At)) // a pair's backlog, which does not grow while a handler runs
		}
	}

	for _, all := range g.postponed {
		if b, exists := all.first(func(b bookmark) bool { return b.position.Index() == kind.First.Index() }); exists {
			r.Delay = max(r.Delay, now.Sub(b.position.Time()))
		}
	}
}

func (r *Report) addTally(kind *Kind, t *tally, isLed func(key string) bool) {
	worst := slices.SortedFunc(maps.Values(t.failing), func(a, b Failing) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Key, b.Key), cmp.Compare(a.To, b.To))
	})
	r.Delivered, r.Failed = t.delivered, t.failed
	r.Failing, r.Examples = len(worst), worst[:min(len(worst), maxExamples)]

	failingKeys := map[string]bool{}
	for _, f := range worst {
		if isHarmlessRetry(kind, f.Status) {
			r.Retrying++
		}
		if isHarmlessRetry(kind, f.Status) && f.Count <= durablekeys.DefaultTaskAttempts {
			failingKeys[f.Key] = true
		}
		if f.Status == durablekeys.StatusTimedOut {
			r.TimedOut++
		}
		if awaitsVersion(f.Status) {
			r.Unhandled++
		}
		if !isLed(f.Key) {
			r.Moved++
		} else if f.Status == durablekeys.StatusParked {
			r.Parked++
		}
	}
	r.FailingKeys = len(failingKeys)
}

// reports describes the work in the queue. Futile work is no demand.
func (q *Queue) reports(now time.Time, isFutile func(*Work) bool) map[Topic]Report {
	q.mu.Lock()
	defer q.mu.Unlock()

	q.load.forgetIdle(time.Now())
	reports, demand := map[Topic]Report{}, map[*slots]int{}
	for id, k := range q.keys {
		if k.running != nil {
			r := reports[Topic{id.group, k.running.Kind}]
			r.Running++
			r.LongestRun = max(r.LongestRun, time.Since(k.running.began))
			reports[Topic{id.group, k.running.Kind}] = r
		}

		for n, t := range slices.Concat(k.scheduled, k.requests) {
			if t.IsRetry {
				continue
			}

			r, delay := reports[Topic{id.group, t.Kind}], now.Sub(t.Due)
			r.Delay = max(r.Delay, delay)
			switch {
			case k.running != nil:
				r.Waiting++
			case t.Owner != "" || !t.IsBound:
				r.Late = max(r.Late, delay)
			}

			lacksSlot := k.running == nil && n == 0 && t.Owner != "" && delay >= lateAfter
			if lacksSlot && demand[t.slots] < t.slots.limit && !isFutile(&t.Work) {
				demand[t.slots]++
				r.Demand++
			}
			reports[Topic{id.group, t.Kind}] = r
		}
	}
	return reports
}
