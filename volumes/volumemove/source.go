package volumemove

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/volumes"
)

// How long the source keeps its instance stopped.
const (
	// maxSilence is without a request of the target.
	maxSilence = 30 * time.Second
	// maxUnconfirmed is without the drivers confirming what the state says: that nothing runs.
	maxUnconfirmed = 30 * time.Second
	// maxFrozen is in any case.
	maxFrozen = 10 * time.Minute
)

// confirmBackoff is the pause between two questions to the drivers.
var confirmBackoff = async.Backoff{First: 10 * time.Millisecond, Max: 500 * time.Millisecond}

// source is the part of the node that has the volumes.
type source struct {
	mover *Mover
	id    moveID
	// senders are by the name of a volume.
	senders map[string]volumes.Sender
	// becameIdle fires when idleAttempt is set.
	becameIdle async.Signal

	mu          sync.Mutex
	lastRequest time.Time
	// idleAttempt is the attempt for which the group's lock is held with nothing running; 0 if none.
	idleAttempt int
}

func newSource(m *Mover, id moveID, vs *fsm.VolumeSet) *source {
	s := &source{mover: m, id: id, senders: map[string]volumes.Sender{}}
	for _, v := range vs.Volumes {
		s.senders[v.Name] = m.cfg.Volumes.CopierOf(vs).NewSender(volumes.IdentityOf(vs.Group, v))
	}
	return s
}

func (s *source) run(ctx context.Context) {
	s.mover.eachAttempt(ctx, s.id, s.runAttempt)
	for _, sender := range s.senders {
		sender.Close()
	}
}

func (s *source) runAttempt(ctx context.Context, attempt fsm.MoveAttempt) {
	if !s.mover.await(ctx, func() bool { return s.mover.lookup(attempt).IsFrozen() }) {
		return
	}
	s.noteRequest()

	var wg sync.WaitGroup
	wg.Go(func() { s.holdIdle(ctx, attempt) })
	s.watchdog(ctx, attempt)
	wg.Wait()
}

// watchdog ends a frozen attempt whose target is silent or too slow.
func (s *source) watchdog(ctx context.Context, attempt fsm.MoveAttempt) {
	deadline := time.Now().Add(maxFrozen)
	for async.Sleep(ctx, min(maxSilence-s.silence(), time.Until(deadline))) {
		switch {
		case time.Until(deadline) <= 0:
			cause := fmt.Errorf("the final pass did not end within %s; repeat the move when fewer files change", maxFrozen)
			s.mover.thaw(ctx, attempt, cause, true)
			return
		case s.silence() >= maxSilence:
			s.mover.thaw(ctx, attempt, fmt.Errorf("the target was silent for %s during the final pass", maxSilence), false)
			return
		}
	}
}

// holdIdle takes the group's lock once nothing uses the volumes, and holds it until the attempt ends.
func (s *source) holdIdle(ctx context.Context, attempt fsm.MoveAttempt) {
	isUnused := func() bool {
		instances, runs := s.mover.cfg.Cluster.State().VolumeUsers(attempt.Group)
		return len(instances) == 0 && len(runs) == 0
	}
	if !s.mover.await(ctx, isUnused) {
		return
	}

	unlock, err := s.lockIdle(ctx)
	if err != nil {
		if ctx.Err() == nil {
			s.mover.thaw(ctx, attempt, fmt.Errorf("node %s could not begin the final pass: %w", s.mover.cfg.Node, err), true)
		}
		return
	}
	defer unlock()

	s.setIdle(attempt.Attempt)
	s.becameIdle.Fire()

	<-ctx.Done()
	s.setIdle(0)
}

func (s *source) lockIdle(ctx context.Context) (unlock func(), err error) {
	ctx, cancel := context.WithTimeout(ctx, maxUnconfirmed)
	defer cancel()

	obstacle := errors.New("a launch still holds the volume")
	for pause := confirmBackoff.First; ; pause = confirmBackoff.Next(pause) {
		unlock, err := s.mover.cfg.Volumes.LockIdle(ctx, s.id.group)
		if err == nil {
			return unlock, nil
		}
		if ctx.Err() == nil {
			obstacle = err
		}
		if !async.Sleep(ctx, pause) {
			return nil, obstacle
		}
	}
}

func (s *source) setIdle(attempt int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.idleAttempt = attempt
}

func (s *source) isIdle(attempt fsm.MoveAttempt) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.idleAttempt == attempt.Attempt
}

// awaitIdle reports false if ctx ended first.
func (s *source) awaitIdle(ctx context.Context, attempt fsm.MoveAttempt) bool {
	for {
		changed := s.becameIdle.Wait()
		if s.isIdle(attempt) {
			return true
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

func (s *source) noteRequest() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastRequest = time.Now()
}

func (s *source) silence() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.lastRequest)
}
