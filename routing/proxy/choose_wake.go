package proxy

import (
	"context"

	"github.com/pacelinehq/paceline/fsm"
)

// Proposer is what the proxy needs of the cluster to wake a group.
type Proposer interface {
	// Propose applies a command and returns when the local state shows it.
	Propose(ctx context.Context, c fsm.Command) (fsm.Result, error)
}

// waker starts groups at size 0 that requests wait for.
type waker struct {
	*env
	wanted chan *service // for the janitor
	slots  chan struct{} // one for each command under way
}

// isClosed reports whether a service has no instance and will get none, so that
// waiting for one is useless.
func (w *waker) isClosed(t *target) bool {
	if len(t.ups) > 0 {
		return false
	}
	state := w.cfg.Cluster.State()
	g, ok := state.Groups.Get(t.group)
	return ok && (g.Closed() || state.HasZeroCeiling(g))
}

// canWake reports whether a group is at size 0 and can be woken. It asks the state,
// because a change of size makes no new plan.
func (w *waker) canWake(s *service) bool {
	state := w.cfg.Cluster.State()
	g, ok := state.Groups.Get(s.group)
	return w.cfg.Proposer != nil && ok && g.Asleep() && !state.HasZeroCeiling(g)
}

// request asks the janitor to start a group at size 0 that a request waits for. If
// the janitor is busy, its next pass finds the group by its queue.
func (w *waker) request(s *service) {
	if !w.canWake(s) {
		return
	}
	select {
	case w.wanted <- s:
	default:
	}
}

// wake proposes to start a group at size 0 that requests wait for: one command
// for all of them, repeated while the group stays at 0. Only the janitor calls it.
func (w *waker) wake(s *service) {
	now := w.clock.Now()
	if s.queue.Len()+s.held.Load() == 0 || now < s.wakeAfter {
		return
	}
	if s.waking.Load() || !w.canWake(s) { // in this order, so that the state shows a command that has just ended
		return
	}

	s.waking.Store(true)
	started := w.spawn(w.slots, func() {
		defer s.waking.Store(false)
		s.events.wakes.Add(1)
		if err := w.propose(fsm.WakeGroup{Group: s.group}); err != nil && w.life.Err() == nil {
			w.log.Warn("cannot wake a group with queued requests; will retry", "group", s.group, "err", err)
		}
	})
	if !started { // too many are under way; the next pass tries again
		s.waking.Store(false)
		return
	}
	s.wakeAfter = now + w.timing.wake
}
