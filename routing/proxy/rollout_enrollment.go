package proxy

import (
	"encoding/binary"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/canary"
)

// The cluster gives a new session to the instance with the fewest, so a fresh instance would get all logins, and the
// others none. While two versions are compared, new sessions are enrolled instead: they go to a random instance, and
// the end of their key is a checksum of the rest, by which every proxy recognizes them.

// randomKeyBytes is how much of an enrolled session's key stays random.
const randomKeyBytes = 14

// enrollmentSeed seeds the checksum. It differs between a rollout and each comparison of its watch.
func enrollmentSeed(r *fsm.Rollout) uint64 {
	since := r.JudgedFrom
	if r.Watch.State.Active() {
		since = r.Watch.Since
	}
	return uint64(since.UnixNano() / int64(time.Millisecond))
}

func (c *comparedVersions) checksum(key *[16]byte) uint16 {
	return uint16(xxh3.HashSeed(key[:randomKeyBytes], c.enrolled))
}

// enrollSession marks the random key of a new session, and reports whether it did. It leaves the key alone
// unless both versions get new sessions.
func (t *target) enrollSession(key *[16]byte) bool {
	c := t.compared
	if c == nil || !c.hasBoth || t.split.IsJudged() {
		return false
	}

	binary.BigEndian.PutUint16(key[randomKeyBytes:], c.checksum(key))
	return true
}

// affinityOf returns how a request is tied to its instance, and the hash of its session or client.
func (c *comparedVersions) affinityOf(k *picker) (canary.Affinity, uint64) {
	s := &k.session
	switch {
	case k.attempts.IsSharded && k.shard.key != "":
		return canary.Pinned, xxh3.HashString(k.shard.key)
	case s.known:
		key := &s.ticket.Session
		isEnrolled := binary.BigEndian.Uint16(key[randomKeyBytes:]) == c.checksum(key)
		if isEnrolled && s.ticket.Epoch == 0 && s.instanceOfCookie().is(k.up) {
			return canary.Pinned, xxh3.Hash(key[:])
		}
		return canary.Established, xxh3.Hash(key[:])
	case s.id != "" || k.t.hash.IsSet():
		return canary.Pinned, k.t.split.HashPoint(k.hash())
	}
	return canary.Unpinned, 0
}

// is reports whether both are the same incarnation of an instance. Either may be nil.
func (u *upstream) is(o *upstream) bool { return u != nil && o != nil && u.instance == o.instance }

// hasJustMoved reports whether this may be a session's first request at another instance. That instance lacks the
// session's state, whichever version it runs.
func (s *sessionState) hasJustMoved() bool { return s.known && s.seal && s.ticket.Epoch > 0 }
