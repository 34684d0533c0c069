package notify

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

const (
	diagnoseEvery = 5 * time.Second
	// stepTimeout bounds one diagnosis, and one write.
	stepTimeout = 10 * time.Second
)

// Cluster is what a [Loop] needs of the cluster.
type Cluster interface {
	State() *fsm.State
	Now() time.Time
	Propose(ctx context.Context, c fsm.Command) (fsm.Result, error)
}

// Loop is the leader's task that tracks alerts and delivers events. It shares no lock with other tasks.
type Loop struct {
	Cluster  Cluster
	Diagnose func(context.Context) Diagnosis
	Sender   *Sender
	Metrics  *Metrics
	Log      *slog.Logger
}

// leadership is a [Loop] during one term.
type leadership struct {
	*Loop
	term uint64
	// diagnosedAt is when a diagnosis was last recorded; nil before the first.
	diagnosedAt atomic.Pointer[time.Time]
}

// Run works until ctx ends. Without a notifier it only checks for one, and neither diagnoses nor writes.
func (l *Loop) Run(ctx context.Context, term uint64) error {
	var workers sync.WaitGroup
	defer workers.Wait()
	ctx, cancel := context.WithCancel(fsm.WithActor(ctx, "notifications"))
	defer cancel()
	defer l.Metrics.pending.Reset()

	lead := &leadership{Loop: l, term: term}
	var alerts tracker
	started := map[string]uint64{} // generations, by notifier
	for {
		s := l.Cluster.State()
		lead.startWorkers(ctx, s, started, &workers)
		if s.Notifiers.Len() > 0 {
			lead.diagnose(ctx, &alerts)
		}

		if !async.Sleep(ctx, diagnoseEvery) {
			return nil
		}
	}
}

// startWorkers starts the workers of new notifiers. A worker ends by itself with its notifier's generation.
func (l *leadership) startWorkers(ctx context.Context, s *fsm.State, started map[string]uint64, workers *sync.WaitGroup) {
	for name := range started {
		if !s.Notifiers.Has(name) {
			delete(started, name)
			l.Metrics.forget(name)
		}
	}

	for name, state := range s.NotifierStates.All() {
		l.Metrics.pending.WithLabelValues(name).Set(float64(state.Pending))
		if started[name] == state.Generation {
			continue
		}

		started[name] = state.Generation
		w := worker{leadership: l, name: name, generation: state.Generation}
		workers.Go(func() { w.deliver(ctx) })
		workers.Go(func() { w.sendHeartbeats(ctx) })
	}
}

// diagnose records what has changed about the cluster's problems. What fails is found again in the next pass.
func (l *leadership) diagnose(ctx context.Context, alerts *tracker) {
	limited, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	found := l.Diagnose(limited)

	put, resolve := alerts.observe(l.Cluster.State(), found, l.Cluster.Now())
	var commands []fsm.RecordAlerts
	if len(resolve) > 0 {
		commands = append(commands, fsm.RecordAlerts{Term: l.term, Resolve: resolve})
	}
	for part := range slices.Chunk(put, maxPuts) {
		commands = append(commands, fsm.RecordAlerts{Term: l.term, Put: part})
	}

	for _, c := range commands {
		if !l.commit(ctx, c) {
			return
		}
	}
	l.diagnosedAt.Store(new(time.Now()))
}

// commit proposes a command and reports whether it was applied.
func (l *leadership) commit(ctx context.Context, c fsm.Command) bool {
	limited, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()

	_, err := l.Cluster.Propose(limited, c)
	if err != nil && ctx.Err() == nil {
		l.Log.Warn("cannot record the state of notifications", "command", c.Name(), "error", err)
	}
	return err == nil
}
