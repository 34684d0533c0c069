package notify

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

const (
	pollEvery = time.Second
	// groupWait is how long an event waits for others. It spans the next diagnosis.
	groupWait = diagnoseEvery + time.Second
	// minInterval is the least time between two messages, unless the second is the rest of the first.
	minInterval = 15 * time.Second

	maxRetryAfter = 15 * time.Minute

	heartbeatEvery = time.Minute
	// maxDiagnosisAge is how old the last diagnosis may be for a heartbeat to be sent.
	maxDiagnosisAge = 30 * time.Second
)

// failureBackoff is the pause after a failure.
var failureBackoff = async.Backoff{First: 5 * time.Second, Max: 5 * time.Minute}

// worker serves one generation of one notifier.
type worker struct {
	*leadership
	name       string
	generation uint64
}

// poll calls step every [pollEvery], until ctx ends or the notifier is paused or gone.
func (w worker) poll(ctx context.Context, step func(*fsm.State, *fsm.Notifier, *fsm.NotifierState)) {
	for {
		s := w.Cluster.State()
		n, exists := s.Notifiers.Get(w.name)
		state, _ := s.NotifierStates.Get(w.name)
		if !exists || n.Paused || state.Generation != w.generation {
			return
		}

		step(s, n, state)
		if !async.Sleep(ctx, pollEvery) {
			return
		}
	}
}

// schedule says when a notifier may be sent its next message, and how large it may be.
type schedule struct {
	// settings are the revisions of the notifier and its secret. A change of either ends the back-off.
	settings  [2]uint64
	notBefore time.Time
	backoff   time.Duration
	maxEvents int
	// checked is true once the URL is known to be well-formed.
	checked bool
}

func (sc *schedule) follow(s *fsm.State, n *fsm.Notifier) {
	settings := [2]uint64{n.Revision}
	if secret, exists := s.Secrets.Get(n.URLSecret); exists {
		settings[1] = secret.Revision
	}
	if settings != sc.settings {
		*sc = schedule{settings: settings, maxEvents: fsm.MaxOutbox}
	}
}

// failed backs off. If the receiver may have found the message too large, the next one is half as long.
func (sc *schedule) failed(err error, events int) {
	sc.backoff = failureBackoff.Next(sc.backoff)
	wait := sc.backoff

	if refusal, is := errors.AsType[*statusError](err); is {
		wait = max(wait, min(refusal.retryAfter, maxRetryAfter))
		if refusal.code == http.StatusBadRequest || refusal.code == http.StatusRequestEntityTooLarge {
			sc.maxEvents = max(events/2, 1)
		}
	}
	sc.notBefore = time.Now().Add(wait)
}

func (sc *schedule) succeeded(eventsLeft int) {
	sc.backoff = 0
	sc.maxEvents = min(2*sc.maxEvents, fsm.MaxOutbox)
	if eventsLeft == 0 {
		sc.maxEvents = fsm.MaxOutbox
		sc.notBefore = time.Now().Add(minInterval)
	}
}

// deliver posts the notifier's events.
func (w worker) deliver(ctx context.Context) {
	var next schedule
	w.poll(ctx, func(s *fsm.State, n *fsm.Notifier, state *fsm.NotifierState) {
		next.follow(s, n)
		switch {
		case time.Now().Before(next.notBefore):
		case state.Pending > 0:
			w.sendMessage(ctx, s, n, state, &next)
		case !next.checked:
			w.checkURL(ctx, s, n, state, &next)
		}
	})
}

// checkURL reports an unusable secret before the first event needs it, as after a restore without the recovery key.
func (w worker) checkURL(ctx context.Context, s *fsm.State, n *fsm.Notifier, state *fsm.NotifierState, next *schedule) {
	err := w.Sender.CheckURL(ctx, s, n.URLSecret)
	next.checked = err == nil
	if err != nil {
		next.failed(err, 0)
	}

	if err != nil || !state.Messages.FailingSince.IsZero() {
		w.record(ctx, fsm.RecordDelivery{}, err)
	}
}

func (w worker) sendMessage(ctx context.Context, s *fsm.State, n *fsm.Notifier, state *fsm.NotifierState, next *schedule) {
	var events []*fsm.Notification
	for _, e := range s.Outbox.Prefix(w.name + "/") {
		events = append(events, e)
		if len(events) == next.maxEvents {
			break
		}
	}
	if w.Cluster.Now().Sub(events[0].At) < groupWait {
		return
	}

	sent, err := w.Sender.post(ctx, s, n, events, state.Dropped)
	if ctx.Err() != nil {
		return
	}
	w.Metrics.messages.WithLabelValues(w.name, resultOf(err)).Inc()
	if err != nil {
		next.failed(err, sent)
		w.record(ctx, fsm.RecordDelivery{}, err)
		return
	}

	next.succeeded(state.Pending - sent)
	w.Metrics.dropped.WithLabelValues(w.name).Add(float64(state.Dropped))
	w.record(ctx, fsm.RecordDelivery{Through: events[sent-1].Seq, Dropped: state.Dropped}, nil)
}

// sendHeartbeats requests the heartbeat URL while this leader could notify: its diagnosis runs, and it can commit.
func (w worker) sendHeartbeats(ctx context.Context) {
	w.poll(ctx, func(s *fsm.State, n *fsm.Notifier, state *fsm.NotifierState) {
		now := w.Cluster.Now()
		due := now.Sub(state.Heartbeats.LastSuccessAt) >= heartbeatEvery && now.Sub(state.Heartbeats.LastErrorAt) >= heartbeatEvery
		diagnosedAt := w.diagnosedAt.Load()
		if n.HeartbeatURLSecret == "" || !due || diagnosedAt == nil || time.Since(*diagnosedAt) > maxDiagnosisAge {
			return
		}
		if !w.commit(ctx, fsm.RecordAlerts{Term: w.term}) {
			async.Sleep(ctx, failureBackoff.First)
			return
		}

		err := w.Sender.heartbeat(ctx, s, n)
		if ctx.Err() != nil {
			return
		}
		w.Metrics.heartbeats.WithLabelValues(w.name, resultOf(err)).Inc()
		w.record(ctx, fsm.RecordDelivery{Heartbeat: true}, err)
	})
}

// record stores the outcome of a request, and retries until it has. A leader that cannot write thus does not
// send the same message again and again.
func (w worker) record(ctx context.Context, c fsm.RecordDelivery, failure error) {
	if ctx.Err() != nil {
		return
	}

	c.Term, c.Notifier, c.Generation = w.term, w.name, w.generation
	if failure != nil {
		c.Error = failure.Error()
		w.Log.Warn("notifier failed; will retry", "notifier", w.name, "heartbeat", c.Heartbeat, "error", failure)
	}

	for !w.commit(ctx, c) {
		if !async.Sleep(ctx, failureBackoff.First) {
			return
		}
	}
}
