package store

import (
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

// lingerFor is the longest that a write waits for those that are known to follow it.
const lingerFor = 2 * time.Millisecond

// linger lets the turns of a busy key share their commits. They reach the shard one by one, so each would otherwise get a
// call to every follower and a write to every disk, which cost more than the turn. The shard's lock guards it.
type linger struct {
	// isOn says that the shard's newest writes wake neither the writer nor the links.
	isOn bool
	// hasTimer says that a goroutine will end that within lingerFor.
	hasTimer bool
}

// setLinger decides whether the shard's next write waits. One that no other follows takes the waiting ones along. The caller
// has the shard's lock.
func (e *engine) setLinger(s *shard, isFollowed bool) {
	s.linger.isOn = isFollowed
	if !isFollowed || s.linger.hasTimer {
		return
	}

	s.linger.hasTimer = true
	e.wg.Go(func() {
		if async.Sleep(e.ctx, lingerFor) {
			e.endLinger(s)
		}
	})
}

func (e *engine) endLinger(s *shard) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.linger = linger{}
	e.writer.stir()
	if s.Leads() {
		e.spread(s)
	}
}
