package store

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// The log frees its oldest segment only after all live data was written again, so a log that has filled its disk
// cannot shrink, whatever is deleted. A store therefore stops growing while a compaction still fits. See ADR 50.
const (
	// diskHeadroom is the space that a store leaves beside two copies of its data.
	diskHeadroom = 48 << 20
	// minFreeDisk is the space that a store always leaves: a segment for its own log, and one for Raft's.
	minFreeDisk = 32 << 20
	// resumeMargin is how much more a full store needs before it grows again.
	resumeMargin = 4 << 20
	// minGarbage is the least that a compaction for space is started for. Less may not free a segment.
	minGarbage = 32 << 20

	// The disk is measured each measureEvery, and after measureAfter bytes were appended.
	measureEvery = time.Second
	measureAfter = 2 << 20

	// callFull tells another store that the sender's disk is full. That holds for fullFor.
	callFull = "shard-full"
	fullFor  = 3 * time.Second
)

// boundedLog is a [Log] that knows how many more bytes it can take.
type boundedLog interface {
	Free() (int64, error)
}

// diskSpace is what a store knows of its own disk, and of those of others.
type diskSpace struct {
	load func(ctx context.Context, keyspace string) ([]Load, []string, error) // [Store.Load]

	full atomic.Bool
	// compacting is set while the log holds live data twice.
	compacting atomic.Bool
	// refusesCopies is set while the store is full, and what it would have to copy does not fit.
	refusesCopies atomic.Bool
	// othersFull maps the numbers of other stores to the time until which they count as full.
	othersFull sync.Map
	// anyFullUntil is the latest of those times, in Unix nanoseconds.
	anyFullUntil atomic.Int64
}

// DiskIsFull reports whether the store lacks the disk space to grow, in a cluster that has shards.
func (s *Store) DiskIsFull() bool {
	e := s.engine.Load()
	return e != nil && e.space.full.Load() && e.seen.Load().Replicas.Len() > 0
}

// freeDisk returns how many more bytes the log can take, if that is known.
func (e *engine) freeDisk() (free int64, known bool) {
	log, is := e.disk.(boundedLog)
	if !is {
		return 0, false
	}

	free, err := log.Free()
	return free, err == nil
}

// diskBytes estimates what values take in the log from what they take in memory.
func diskBytes(keys, bytes int) int64 {
	const savedPerKey = 48
	return int64(bytes) - savedPerKey*int64(keys)
}

// liveOnDisk estimates what a compaction writes.
func (e *engine) liveOnDisk() (live int64) {
	e.each(func(s *shard) {
		if s.needs.Oldest() != 0 {
			live += diskBytes(s.size())
		}
	})
	return live
}

// watchDisk measures the disk until ctx ends.
func (e *engine) watchDisk(ctx context.Context) {
	if _, is := e.disk.(boundedLog); !is {
		return
	}

	for {
		select {
		case <-time.After(async.UntilTick(measureEvery)):
		case <-e.writer.grown:
		case <-ctx.Done():
			return
		}

		if free, isFull := e.measureDisk(ctx); isFull {
			e.space.refusesCopies.Store(!e.copiesFit(ctx, free))
		}
	}
}

// measureDisk finds out whether the store is full, and tells the others if it is.
func (e *engine) measureDisk(ctx context.Context) (free int64, isFull bool) {
	wasFull := e.space.full.Load()
	wasCompacting := e.space.compacting.Load()
	free, known := e.freeDisk()
	if known {
		live := e.liveOnDisk()
		spare := min(free-minFreeDisk, free+e.disk.Size()-2*live-diskHeadroom)
		if !wasCompacting && !e.space.compacting.Load() { // other files may have taken the space for it
			spare = min(spare, free-live)
		}
		isFull = spare < 0 || (wasFull && spare < resumeMargin)
	}

	if isFull != wasFull {
		e.space.full.Store(isFull)
		e.space.refusesCopies.Store(isFull)
	}
	if isFull {
		e.announceFull(ctx)
	}
	return free, isFull
}

func (e *engine) announceFull(ctx context.Context) {
	st := e.cluster.State()
	if st.Level() < fsm.LevelOperations {
		return
	}

	for _, store := range st.Stores.All() {
		if store.Node == "" || store.Number == e.number {
			continue
		}

		e.wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, fullFor)
			defer cancel()
			_, _ = e.cluster.Call(ctx, store.Node, callFull, strconv.AppendUint(nil, e.number, 10)) // it is repeated each second
		})
	}
}

// serveFull notes that the disk of another store is full.
func (s *Store) serveFull(_ context.Context, raw []byte) ([]byte, error) {
	e := s.engine.Load()
	if e == nil {
		return nil, errClosed()
	}
	number, err := strconv.ParseUint(string(raw), 10, 64)
	if err != nil {
		return nil, fsm.Errorf(fsm.Invalid, "", "", "the store has an invalid number: %v", err)
	}

	until := time.Now().Add(fullFor)
	e.space.othersFull.Store(number, until)
	e.space.anyFullUntil.Store(until.UnixNano())
	return nil, nil
}

// hasFullDisk reports whether a store is known to lack the disk space to grow.
func (e *engine) hasFullDisk(store uint64) bool {
	if store == e.number {
		return e.space.full.Load()
	}
	if e.space.anyFullUntil.Load() == 0 {
		return false
	}

	until, has := e.space.othersFull.Load(store)
	return has && time.Now().Before(until.(time.Time))
}

// fullDiskReplica returns an in-sync store that is full, or 0, and whether the shard can go on without those. A multi
// shard cannot, because each replica may have writes of its own. The caller has the shard's lock.
func (e *engine) fullDiskReplica(s *shard) (full uint64, enoughLeft bool) {
	inSync := s.inSync()
	left := len(inSync)
	for _, store := range inSync {
		if !s.keyspace.InMemory && e.hasFullDisk(store) {
			full = store
			left--
		}
	}
	return full, s.multi == nil && left >= s.keyspace.MinInSync
}

func (s *shard) inSync() []uint64 {
	if s.multi != nil {
		return s.multi.Row().InSync
	}
	return s.Row().InSync
}

// admitToDisk cancels a request that stores a value in a shard which depends on a full disk. The caller has the shard's lock.
func (e *engine) admitToDisk(s *shard, b *begun) {
	if len(b.tx.writes) == 0 {
		return
	}

	full, enoughLeft := e.fullDiskReplica(s)
	if full == 0 || enoughLeft || !slices.ContainsFunc(b.tx.writes, func(w *Entry) bool { return !w.Deleted }) {
		return
	}

	b.tx.Cancel()
	b.reply = reply{err: e.errDiskFull(full)}
}

func (e *engine) errDiskFull(store uint64) error {
	return fsm.Errorf(fsm.OutOfMemory, "node", e.seen.Load().NodeWith(store), "has no disk space for more keys and values").
		WithHint("delete keys or keyspaces, or free disk space on that node; see `paceline status`")
}

// refusesCopy reports whether the store has no disk space to catch up with a shard. The caller has the shard's lock.
func (e *engine) refusesCopy(s *shard) bool {
	return e.space.refusesCopies.Load() && s.keyspace != nil && !s.keyspace.InMemory && !slices.Contains(s.Row().InSync, e.number)
}

// copiesFit reports whether the disk can take the shards in which this store is not in sync, and then a compaction.
func (e *engine) copiesFit(ctx context.Context, free int64) bool {
	ctx, cancel := context.WithTimeout(ctx, measureEvery)
	defer cancel()

	st := e.seen.Load()
	needed := int64(0)
	for name, k := range st.Keyspaces.All() {
		rows := st.ReplicasOf(name)
		if k.InMemory || len(rows) == 0 {
			continue
		}

		loads, _, err := e.space.load(ctx, name)
		if err != nil {
			return false
		}
		sizes := map[int]int64{}
		for _, l := range loads {
			sizes[l.Shard] = diskBytes(l.Keys, l.Bytes)
		}

		for n, row := range rows {
			if slices.Contains(row.InSync, e.number) {
				needed += sizes[n]
			} else if slices.Contains(row.Target, e.node) {
				needed += 2 * sizes[n] // a leader that has not reported its size is not sending a copy either
			}
		}
	}
	return ctx.Err() == nil && needed <= free
}

// compactForSpace takes the place of the usual cleaning on a disk where that might not fit, and reports whether it does.
// It writes each shard once, and only if all of them fit.
func (e *engine) compactForSpace(ctx context.Context) (isShort bool) {
	free, known := e.freeDisk()
	if !known {
		return false
	}

	live := e.liveOnDisk()
	if free >= 2*live+4*diskHeadroom {
		return false
	}

	// The less is free, the less garbage is waited for.
	garbage := e.disk.Size() - live
	if free < live || garbage < max(minGarbage, min(live+e.spareLog, free-live-2*diskHeadroom)) {
		return true
	}

	e.space.compacting.Store(true)
	defer e.space.compacting.Store(false)

	_, last := e.disk.Bounds()
	for s := e.oldest(); s != nil && s.needsRecordUpTo(last); s = e.oldest() {
		if !e.rewrite(ctx, s, true) {
			break
		}
	}
	e.trim(ctx)
	return true
}

// needsRecordUpTo reports whether a shard has not been written anew since a record.
func (s *shard) needsRecordUpTo(record uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.needs.Oldest() <= record
}
