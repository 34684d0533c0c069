package volumebackup

import (
	"context"
	"sync/atomic"

	"github.com/pacelinehq/paceline/volumes/volumecopy"
)

// queue lets one save at a time work on the volumes of a group.
type queue struct {
	// turn has an element while a job works.
	turn chan struct{}
	// progress grows with the work of that job. Those that wait for it report this as their own.
	progress atomic.Int64
	// isSending counts as progress too: the job waits for its backup's target, for as long as its connection allows.
	isSending atomic.Bool
	// jobs is guarded by the service's mutex.
	jobs int
}

func (s *Service) join(group string) *queue {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.queues[group] == nil {
		s.queues[group] = &queue{turn: make(chan struct{}, 1)}
	}
	s.queues[group].jobs++
	return s.queues[group]
}

func (s *Service) leave(group string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.queues[group].jobs--
	if s.queues[group].jobs == 0 {
		delete(s.queues, group)
	}
}

func (q *queue) awaitTurn(ctx context.Context) (done func(), err error) {
	select {
	case q.turn <- struct{}{}:
		return func() { <-q.turn }, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

func (q *queue) noteProgress(volumecopy.Progress) { q.progress.Add(1) }
