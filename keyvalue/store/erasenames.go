package store

import (
	"errors"
	"time"

	"github.com/pacelinehq/paceline/durablekeys/entries"
)

// The tombstone of a value has the value's name, and that of an index entry has its at. A pass writes tombstones again, so a
// forced pass waits until the sweep has dropped them.

var errNamesAreKept = errors.New("it keeps the names of deleted values and index entries for 10 seconds, or for 10 minutes while a replica is missing")

// timeSpan has the earliest and the latest of some times, in milliseconds. It is zero for none.
type timeSpan struct{ oldest, newest int64 }

func (t *timeSpan) add(at int64) {
	if t.oldest == 0 || at < t.oldest {
		t.oldest = at
	}
	t.newest = max(t.newest, at)
}

// addDeletedNames adds the times of the shard's tombstones of values and index entries. It visits a bounded number of
// tombstones, and assumes that the rest are of those too. The caller has the shard's lock.
func (s *shard) addDeletedNames(span *timeSpan, now time.Time) {
	visited := 0
	s.ScanTombstones(func(name string, at int64) bool {
		visited++
		if visited > maxSwept {
			span.add(at)
			span.add(now.Add(entries.ClockMargin).UnixMilli())
			return false
		}

		if _, role := entries.RoleOf(name); role == entries.ValueRole || role == entries.IndexRole {
			span.add(at)
		}
		return true
	})
}

// namesWait is the wait of some requests for the tombstones that the store had when it first caught up after them. Later
// deletions and requests do not prolong it, or it would never end in a busy group.
type namesWait struct {
	request uint64 // the newest one that waits
	copies  uint64 // [eraser.copies] at its beginning
	until   int64  // the time of the newest of those tombstones, by the clock of the leader that wrote it
}

// check returns the newest request that a pass may serve, and whether it must still wait. The pass has caught up. The wait
// begins again once its requests are served, and after a copy, which may bring other tombstones.
func (w *namesWait) check(p *erasePass, served uint64) (request uint64, mustWait bool) {
	if w.request <= served || w.copies != p.copies {
		*w = namesWait{request: p.request, copies: p.copies, until: p.names.newest}
	}
	return w.request, p.names.oldest != 0 && p.names.oldest <= w.until
}
