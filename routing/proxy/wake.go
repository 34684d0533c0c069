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

// closed reports whether a service has no instance and will get none, so that
// waiting for one is useless.
func (p *Proxy) closed(t *target) bool {
	if len(t.ups) > 0 {
		return false
	}
	g, ok := p.cfg.Cluster.State().Groups.Get(t.group)
	return ok && g.Closed()
}

// asleep reports whether a group is at size 0 and can be woken. It asks the state,
// because a change of size makes no new plan.
func (p *Proxy) asleep(group string) bool {
	g, ok := p.cfg.Cluster.State().Groups.Get(group)
	return ok && g.Asleep()
}

// requestWake asks the janitor to start a group at size 0 that a request waits for. If
// the janitor is busy, its next pass finds the group by its queue.
func (p *Proxy) requestWake(s *service) {
	if p.cfg.Proposer == nil || !p.asleep(s.group) {
		return
	}
	select {
	case p.sleeping <- s:
	default:
	}
}

// wakeGroup proposes to start a group at size 0 that requests wait for: one command
// for all of them, repeated while the group stays at 0. Only the janitor calls it.
func (p *Proxy) wakeGroup(s *service) {
	now := p.clock.now()
	if p.cfg.Proposer == nil || s.queue.waiting.Load() == 0 || now < s.wakeAfter || !p.asleep(s.group) {
		return
	}
	if s.waking.Load() {
		return
	}
	select {
	case p.wakings <- struct{}{}:
	default: // too many under way; the next pass tries again
		return
	}
	s.waking.Store(true)
	s.wakeAfter = now + p.waits.wake
	s.events.wakes.Add(1)
	p.wg.Go(func() {
		defer func() {
			s.waking.Store(false)
			<-p.wakings
		}()
		ctx, cancel := context.WithTimeout(fsm.WithActor(p.life, "proxy"), wakeTimeout)
		defer cancel()
		_, err := p.cfg.Proposer.Propose(ctx, fsm.WakeGroup{Group: s.group})
		if err != nil && p.life.Err() == nil {
			p.log.Warn("a group that requests wait for could not be woken; it is tried again", "group", s.group, "err", err)
		}
	})
}
