package store

import (
	"slices"
	"time"

	"github.com/pacelinehq/paceline/sharding/replica"
)

// quietAfter is how long a shard of durable keys waits for its next write, before it sends the commit number alone.
const quietAfter = 200 * time.Millisecond

// commitNotice decides when followers learn of a commit. Each message has the commit number, and one for that alone would
// double the messages of a shard with single writes. Followers of durable keys serve no reads, so theirs can wait for the
// next write. The shard's lock guards it.
type commitNotice struct {
	// due is the shard's newest entry when it was last quiet, or when a follower last had to be brought up to date.
	due replica.Number
	// high is the newest entry that the tender has seen. quiet runs while that is not due, and is nil before the first.
	high  replica.Number
	quiet *time.Timer
}

// awaitQuiet makes a shard's notice due once it has had no write for quietAfter. The shard may rest until then. The caller has its lock.
func (t *tender) awaitQuiet(s *shard) {
	_, high := s.Has()
	n := &s.notice
	if !s.keyspace.IsDurable() || high == n.high {
		return
	}

	n.high = high
	if n.quiet != nil {
		n.quiet.Reset(quietAfter)
		return
	}
	n.quiet = time.AfterFunc(quietAfter, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		n.due = n.high
		t.activate(s)
	})
}

// hurryNotice makes the notice due now. The caller has the shard's lock.
func (s *shard) hurryNotice() {
	_, high := s.Has()
	s.notice.due, s.notice.high = high, high
}

// hasMessageFor reports whether a leader owes a store something that cannot wait. The caller has the shard's lock.
func (s *shard) hasMessageFor(store uint64) bool {
	if s.Lacks(store) {
		return true
	}
	if !s.Owes(store) {
		return false
	}

	_, high := s.Has()
	canWait := high != s.notice.due && s.keyspace.IsDurable() && slices.Contains(s.Row().InSync, store)
	return !canWait
}
