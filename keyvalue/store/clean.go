package store

import (
	"cmp"
	"context"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/sharding/logged"
)

const (
	cleanEvery = time.Second
	// spareLog is how large the log may always be.
	spareLog = 64 << 20
	// maxCleaned is how many shards are written anew before the log is shortened.
	maxCleaned = 64
	// pieceAttempts is how often a rewrite tries to read a piece from a slow disk, before it is abandoned.
	pieceAttempts = 5
)

// cleaner keeps the log at twice the size of the live data. It rewrites the shards that need the oldest records, and
// then drops those records.
type cleaner struct {
	e *engine
	// spareLog is how large the log may be beyond twice the live data.
	spareLog int64
	// heldAt is the record at which a frozen table has stopped the last trim; 0 for none.
	heldAt uint64
	// trimmedTo is the oldest record that the last successful trim has kept.
	trimmedTo uint64
}

// run cleans until ctx ends.
func (c *cleaner) run(ctx context.Context) {
	for async.Sleep(ctx, cleanEvery) {
		if c.awaitsRelease(ctx) {
			c.e.eraser.requests.setBacklog(c.e.eraser.unerased(), errOldRecords)
			continue
		}
		c.loadOrdinaryValues(ctx)
		c.e.eraser.step(ctx)
		if c.compactForSpace(ctx) {
			continue
		}

		_, last := c.e.disk.Bounds()
		live := int64(0)
		c.e.each(func(s *shard) {
			if s.needs.Oldest() != 0 { // else it is in memory only
				_, bytes := s.size()
				live += int64(bytes)
			}
		})
		for range maxCleaned {
			s := c.oldest()
			size := c.e.disk.Size()
			if s == nil || !s.needsRecordUpTo(last) || size <= 2*live+c.spareLog {
				break
			}

			pace := c.e.writer.waitRoom
			if s.hasSpots() && size <= 3*live+c.spareLog { // such shards are large, and clients' writes must not queue behind them
				pace = c.e.writer.flush
			}
			if isRewritten, _ := c.rewrite(ctx, s, size > 4*(live+c.spareLog), pace); !isRewritten {
				break
			}
		}
		if c.e.disk.Size() > 2*live+c.spareLog {
			_ = c.trim(ctx) // the next round tries again
		}
	}
}

// awaitsRelease reports whether a frozen table still holds the log, so that rewriting would only make it grow.
func (c *cleaner) awaitsRelease(ctx context.Context) bool {
	if c.heldAt == 0 {
		return false
	}
	if held := c.oldestHeld(); held != 0 && held <= c.heldAt {
		return true
	}
	return c.trim(ctx) != nil || c.heldAt != 0
}

// oldestHeld returns the oldest record that a frozen table may read; 0 for none. If the disk is about to be full, only tables
// that must be set aside count: copies and backups begin again, and exports and jobs fail.
func (c *cleaner) oldestHeld() uint64 {
	if c.e.space.isPressed() {
		return c.oldestHeldForLong()
	}
	return logged.Older(c.oldestHeldForLong(), c.e.turnHolds.Oldest())
}

// oldestHeldForLong is [cleaner.oldestHeld] without the snapshots of turns. Each of those ends soon, but they may always overlap.
func (c *cleaner) oldestHeldForLong() uint64 {
	var aside, others uint64
	c.e.each(func(s *shard) {
		aside = logged.Older(aside, s.Items().OldestAside())
		others = logged.Older(others, s.Items().OldestCopied())
	})

	others = logged.Older(others, c.e.values.Holds.Oldest())
	if others == 0 || c.e.space.isPressed() {
		return aside
	}
	return logged.Older(aside, others)
}

// loadOrdinaryValues rewrites the shards of ordinary keyspaces in which a replay has taken keys for durable ones. That puts their
// values into memory.
func (c *cleaner) loadOrdinaryValues(ctx context.Context) {
	var list []*shard
	c.e.each(func(s *shard) {
		if s.Items().HasSpots() && !s.mayKeepValues() && !s.w.keepsEveryValue {
			list = append(list, s)
		}
	})

	for _, s := range list {
		_, _ = c.rewrite(ctx, s, false, c.e.writer.waitRoom) // the next round tries again
	}
}

// rewrite writes a shard anew, piece by piece, and reports whether it needs older records no longer. With force it
// does so while others copy the shard. It calls pace before each piece.
func (c *cleaner) rewrite(ctx context.Context, s *shard, force bool, pace func(context.Context) error) (isRewritten bool, err error) {
	if err := c.e.checkLostValues(ctx, s); err != nil { // each attempt would write all pieces before that value again
		return false, explain(err)
	}

	s.mu.Lock()
	before := s.needs.Oldest()
	s.mu.Unlock()
	for isDone := false; !isDone && err == nil; {
		if err = pace(ctx); err == nil {
			isDone, err = c.writePiece(ctx, s, force)
		}
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		s.Items().AbandonClean()
		return false, explain(err)
	}
	return s.needs.Oldest() != before, nil
}

func (c *cleaner) writePiece(ctx context.Context, s *shard, force bool) (isDone bool, err error) {
	for range pieceAttempts {
		err = c.e.read(ctx, s, func(reads *logged.Reads) {
			if s.multi != nil {
				isDone = s.multi.Clean()
			} else {
				isDone = s.Items().Clean(s.oldTombstones(c.e.cluster.Now()), force, reads)
			}
		})
		if err == nil || logged.IsLost(err) {
			break
		}
	}
	return isDone, err
}

func (s *shard) hasSpots() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.Items().HasSpots()
}

// oldest returns the shard that needs the oldest record. Of several, it always returns the same one.
func (c *cleaner) oldest() (oldest *shard) {
	at := uint64(0)
	c.e.each(func(s *shard) {
		n := s.needs.Oldest()
		if n == 0 {
			return
		}
		if at == 0 || cmp.Or(cmp.Compare(n, at), compareIDs(s, oldest)) < 0 {
			oldest, at = s, n
		}
	})
	return oldest
}

// compareIDs orders shards whose oldest records are the same, so that each round of rewrites takes them in one order.
func compareIDs(a, b *shard) int {
	return cmp.Or(cmp.Compare(a.id.Keyspace, b.id.Keyspace), cmp.Compare(a.id.Place(), b.id.Place()))
}

// trim drops the records that nobody needs. What took their place is on the disk before.
func (c *cleaner) trim(ctx context.Context) error {
	keep := c.e.writer.identify(c.e.self.record())
	c.e.layouts.rewrite(c.e.writer, c.e.seen.Load())
	c.e.lineage.rewrite(c.e.writer, c.e.seen.Load())
	c.e.each(func(s *shard) {
		if n := s.needs.Oldest(); n != 0 {
			keep = min(keep, n)
		}
	})
	c.heldAt = 0
	if held := c.oldestHeld(); held != 0 && held < keep { // after the needs, so that no table is frozen and replaced in between
		keep, c.heldAt = held, held
	}
	c.e.each(func(s *shard) { s.Items().RestartCopiesBefore(keep) })

	c.e.self.Keeps = max(c.e.self.Keeps, keep)
	c.e.writer.identify(c.e.self.record()) // a log that loses this record may have lost those before it, too
	if err := c.e.writer.flush(ctx); err != nil {
		return err
	}

	if err := c.e.space.dropBefore(keep); err != nil {
		c.e.log.Warn("cannot truncate the store's log", "error", err)
		return err
	}

	c.trimmedTo = keep
	return nil
}

// compactForSpace takes the place of the usual cleaning on a disk where that might not fit, and reports whether it does.
// It writes each shard once, and only if all of them fit.
func (c *cleaner) compactForSpace(ctx context.Context) (isShort bool) {
	free, known := c.e.space.free()
	if !known {
		return false
	}

	live := c.e.space.liveBytes()
	if free >= 2*live+4*diskHeadroom {
		return false
	}

	if s := c.oldest(); s != nil && c.e.checkLostValues(ctx, s) != nil { // each rewrite would only add records
		if !s.needsRecordUpTo(c.trimmedTo) {
			_ = c.trim(ctx) // the next round tries again
		}
		return true
	}
	if free < live {
		c.resumeRewrite(ctx, free)
		return true
	}

	// The less is free, the less garbage is waited for.
	garbage := c.e.disk.Size() - live
	if garbage < max(minGarbage, min(live+c.spareLog, free-live-2*diskHeadroom)) {
		return true
	}
	if c.oldestHeldForLong() != 0 { // the log would have all data twice until the release
		return true
	}

	c.rewriteUpTo(ctx, c.markLog())
	return true
}

// markLog returns the last record, and logs that a rewrite of all shards begins behind it.
func (c *cleaner) markLog() (last uint64) {
	_, last = c.e.disk.Bounds()
	c.e.self.Replaces = last
	c.e.writer.identify(c.e.self.record())
	return last
}

// resumeRewrite finishes a rewrite of all shards that a restart or an error has interrupted, if its rest fits. Its first part
// has taken the space that a new one would need.
func (c *cleaner) resumeRewrite(ctx context.Context, free int64) {
	mark := c.e.self.Replaces
	if mark == 0 || c.e.eraser.pass != nil || c.oldestHeldForLong() != 0 {
		return
	}

	var rest int64
	c.e.each(func(s *shard) {
		if s.needs.Oldest() <= mark {
			rest += s.liveBytes()
		}
	})
	if rest <= free {
		c.rewriteUpTo(ctx, mark)
	}
}

// rewriteUpTo writes the shards anew that need a record up to a mark, and drops those records.
func (c *cleaner) rewriteUpTo(ctx context.Context, mark uint64) {
	c.e.space.compacting.Store(true)
	defer c.e.space.compacting.Store(false)

	isComplete := true
	for s := c.oldest(); isComplete && s != nil && s.needsRecordUpTo(mark); s = c.oldest() {
		isComplete, _ = c.rewrite(ctx, s, true, c.e.writer.waitRoom) // the next round tries again
	}

	if c.trim(ctx) == nil && isComplete && c.heldAt == 0 {
		c.e.self.Replaces = 0
	}
}

// needsRecordUpTo reports whether a shard has not been written anew since a record.
func (s *shard) needsRecordUpTo(record uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.needs.Oldest() <= record
}
