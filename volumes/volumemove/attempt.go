package volumemove

import (
	"context"
	"errors"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

const (
	// proposeTimeout bounds one proposal, and proposePause keeps its repetitions apart.
	proposeTimeout = 10 * time.Second
	proposePause   = 250 * time.Millisecond
	// watchPause follows a watch that has failed.
	watchPause = 50 * time.Millisecond
)

// eachAttempt calls do for one attempt after the other, until the move has ended or failed.
// Its context ends with the attempt, and the next call waits for that.
func (m *Mover) eachAttempt(ctx context.Context, id moveID, do func(context.Context, fsm.MoveAttempt)) {
	for ctx.Err() == nil {
		s, trusted := m.cfg.Volumes.Trusted()
		vs, exists := s.VolumeSets.Get(id.group)
		if !trusted || !exists || vs.Move == nil {
			return
		}

		attempt := fsm.MoveAttempt{Group: id.group, Generation: id.generation, Attempt: vs.Move.Attempt}
		if m.lookup(attempt) == nil {
			return
		}

		during, cancel := context.WithCancel(ctx)
		done := make(chan struct{})
		go func() {
			defer close(done)
			do(during, attempt)
		}()

		m.await(ctx, func() bool { return m.lookup(attempt) == nil })
		cancel()
		<-done
	}
}

// lookup returns the set of a move if a trusted state shows it at an attempt, and otherwise nil.
func (m *Mover) lookup(attempt fsm.MoveAttempt) *fsm.VolumeSet {
	s, trusted := m.cfg.Volumes.Trusted()
	vs, err := s.LookupMove(attempt)
	if !trusted || err != nil {
		return nil
	}
	return vs
}

// await waits until a condition on the state holds, and reports false if ctx ended first.
func (m *Mover) await(ctx context.Context, holds func() bool) bool {
	for ctx.Err() == nil {
		from := m.cfg.Cluster.State().Index()
		if holds() {
			return true
		}

		for _, err := range m.cfg.Cluster.Watch(ctx, from) {
			if err != nil {
				async.Sleep(ctx, watchPause)
			}
			break
		}
	}
	return false
}

// propose repeats a command until it is applied or refused. The commands of a move are safe to repeat.
func (m *Mover) propose(ctx context.Context, c fsm.Command) error {
	for {
		limited, cancel := context.WithTimeout(ctx, proposeTimeout)
		_, err := m.cfg.Cluster.Propose(limited, c)
		cancel()

		isDecided := err == nil || fsm.KindOf(err) == fsm.Conflict || fsm.KindOf(err) == fsm.NotFound
		if isDecided || !async.Sleep(ctx, proposePause) {
			return err
		}
	}
}

// thaw ends an attempt, and with fail the move. It is refused only if the attempt is over already.
func (m *Mover) thaw(ctx context.Context, attempt fsm.MoveAttempt, cause error, fail bool) {
	reason := reasonOf(cause)
	if fail {
		m.log.Error("a volume move has failed", "group", attempt.Group, "reason", reason)
	} else {
		m.log.Warn("a volume move was interrupted; retrying", "group", attempt.Group, "reason", reason)
	}

	_ = m.propose(ctx, fsm.ThawVolumes{MoveAttempt: attempt, Reason: reason, Fail: fail})
}

// reasonOf returns the text of an error with its remedy.
func reasonOf(err error) string {
	e, is := errors.AsType[*fsm.Error](err)
	if !is || e.Hint == "" {
		return err.Error()
	}
	return err.Error() + "; " + e.Hint
}
