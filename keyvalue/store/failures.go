package store

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// failureGap is the time without a failure after which a series has ended.
const failureGap = 5 * time.Second

// failures is the current series of requests that no shard's leader has answered in time.
type failures struct {
	mu          sync.Mutex
	first, last time.Time
}

// note records the outcome of requests. Refusals, and requests whose client has left, are no failures.
func (f *failures) note(ctx context.Context, replies []reply) {
	for i := range replies {
		if err := replies[i].err; err != nil && isUnanswered(err) && !errors.Is(ctx.Err(), context.Canceled) {
			f.add(time.Now())
			return
		}
	}
}

func isUnanswered(err error) bool {
	kind := fsm.KindOf(err)
	return kind == fsm.NoLeader || kind == fsm.UnknownOutcome
}

func (f *failures) add(now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if now.Sub(f.last) > failureGap {
		f.first = now
	}
	f.last = now
}

// FailingFor returns for how long requests at this node have kept going unanswered; 0 if none has lately.
func (s *Store) FailingFor() time.Duration {
	f := &s.failures
	f.mu.Lock()
	defer f.mu.Unlock()
	if time.Since(f.last) > failureGap {
		return 0
	}
	return f.last.Sub(f.first)
}
