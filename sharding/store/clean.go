package store

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

const (
	cleanEvery = time.Second
	// spareLog is how large the log may always be.
	spareLog = 64 << 20
	// maxCleaned is how many shards are written anew before the log is shortened.
	maxCleaned = 64
)

// clean keeps the log at twice the size of what is live: it writes the shards anew of which the log has
// the oldest records, and drops those.
func (e *engine) clean(ctx context.Context) {
	for async.Sleep(ctx, cleanEvery) {
		if e.compactForSpace(ctx) {
			continue
		}

		_, last := e.disk.Bounds()
		live := int64(0)
		e.each(func(s *shard) {
			if s.needs.Oldest() != 0 { // else it is in memory only
				_, bytes := s.size()
				live += int64(bytes)
			}
		})
		for range maxCleaned {
			s := e.oldest()
			if s == nil || !s.needsRecordUpTo(last) || e.disk.Size() <= 2*live+e.spareLog || !e.rewrite(ctx, s, e.disk.Size() > 4*(live+e.spareLog)) {
				break
			}
		}
		if e.disk.Size() > 2*live+e.spareLog {
			e.trim(ctx)
		}
	}
}

// rewrite writes a shard anew, piece by piece, and reports whether it needs older records no longer. With force it
// does so while others copy the shard.
func (e *engine) rewrite(ctx context.Context, s *shard, force bool) bool {
	s.mu.Lock()
	before := s.needs.Oldest()
	s.mu.Unlock()
	for done := false; !done; {
		if e.writer.waitRoom(ctx) != nil {
			return false
		}
		s.mu.Lock()
		if s.multi != nil {
			done = s.multi.Clean()
		} else {
			done = s.Clean(s.oldTombstones(e.cluster.Now()), force)
		}
		s.mu.Unlock()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.needs.Oldest() != before
}

// oldest returns the shard that needs the oldest record.
func (e *engine) oldest() (oldest *shard) {
	at := uint64(0)
	e.each(func(s *shard) {
		if n := s.needs.Oldest(); n != 0 && (at == 0 || n < at) {
			oldest, at = s, n
		}
	})
	return oldest
}

// trim drops the records that nobody needs. What took their place is on the disk before.
func (e *engine) trim(ctx context.Context) {
	keep := e.writer.identify(e.self.record())
	e.layouts.rewrite(e.writer, e.seen.Load())
	e.lineage.rewrite(e.writer, e.seen.Load())
	e.each(func(s *shard) {
		if n := s.needs.Oldest(); n != 0 {
			keep = min(keep, n)
		}
	})
	e.self.Keeps = max(e.self.Keeps, keep)
	e.writer.identify(e.self.record()) // a log that loses this record may have lost those before it, too
	if e.writer.flush(ctx) != nil {
		return
	}
	if err := e.disk.DropBefore(keep); err != nil {
		e.log.Warn("cannot truncate the store's log", "error", err)
	}
}
