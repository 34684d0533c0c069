package cluster

import (
	"sync"
	"time"
)

// On a machine that is short of CPU time, the heartbeats of a healthy leader
// arrive late, and an election would only delay the writes. So Raft's timers grow
// while heartbeats arrive late:
//
//	late heartbeat of a leader that continues ──► followers wait three times as long, at most Patience
//	one or two minutes without one            ──► they wait as long as before
//
// The leader's lease depends only on the cluster's size and growth (timers.go). A leader that gives up
// because its followers answered late campaigns again once they answer, without
// waiting for the longer timers (see standAgain). The death of a process is
// detected by its streams, without any timer (see watchLeader).

// silence measures the longest time between two heartbeats of the same leader.
type silence struct {
	mu     sync.Mutex
	leader string
	term   uint64
	heard  time.Time
	// worst is the longest silence in the current window and in the one before.
	worst [2]time.Duration
	begun time.Time
}

// note records a heartbeat. The time between two different leaders does not
// count, because the first one may have died.
func (s *silence) note(leader string, term uint64, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.turn(now)
	if leader == s.leader && term == s.term {
		s.worst[0] = max(s.worst[0], now.Sub(s.heard))
	}
	s.leader, s.term, s.heard = leader, term, now
}

// noteDeposed records a heartbeat of a leader that has been replaced. Its silence counts only if a follower with all
// its patience would have waited that long. A longer one was a freeze, and says nothing about the machines' load.
func (s *silence) noteDeposed(leader string, term uint64, now time.Time, patience time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.turn(now)
	if silent := now.Sub(s.heard); leader == s.leader && term == s.term && silent <= patience {
		s.worst[0] = max(s.worst[0], silent)
	}
}

// skip records a heartbeat that the leader has held back. The time until the next one does not count.
func (s *silence) skip() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.leader = ""
}

// longest returns the longest silence of the last one to two windows.
func (s *silence) longest(now time.Time) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.turn(now)
	return max(s.worst[0], s.worst[1])
}

// turn begins a new window when the current one is over.
func (s *silence) turn(now time.Time) {
	if now.Sub(s.begun) < silenceWindow {
		return
	}
	s.worst = [2]time.Duration{0, s.worst[0]}
	if now.Sub(s.begun) >= 2*silenceWindow {
		s.worst[1] = 0
	}
	s.begun = now
}

// patience returns how long a follower should wait for a leader, given the
// leader's longest silence.
func (t Timing) patience(longest time.Duration) time.Duration {
	return max(t.Heartbeat, min(3*longest, t.Patience))
}
