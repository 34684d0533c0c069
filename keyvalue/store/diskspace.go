package store

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/rpc"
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

	// callFull tells another store that the sender's disk is full, and callCritical that it has no space for exchanges
	// either. Each holds for fullFor.
	callFull     = "shard-full"
	callCritical = "shard-critical"
	fullFor      = 3 * time.Second
)

// diskSpace measures the store's disk, tracks which other stores are full, and refuses what would not fit.
type diskSpace struct {
	e    *engine
	load func(ctx context.Context, keyspace string) ([]Load, []string, error) // [Store.Load]

	// critical is set while the disk is full, and has no space for exchanges either.
	full, critical atomic.Bool
	// compacting is set while the log holds live data twice.
	compacting atomic.Bool
	// rewritten is how much of the live data an erasure has written again, and the log holds twice until that ends.
	rewritten atomic.Int64
	// freed is the sum of the bytes that the cleaner has dropped from the log.
	freed atomic.Int64
	// dropping is held from the first deletion of a file until freed includes it.
	dropping sync.Mutex
	// wasPressed is [diskSpace.isPressed] at the last measurement.
	wasPressed atomic.Bool
	// refusesCopies is set while the store is full, and what it would have to copy does not fit.
	refusesCopies atomic.Bool

	othersFull, othersCritical announcements
}

// DiskIsFull reports whether the store lacks the disk space to grow, in a cluster that has shards.
func (s *Store) DiskIsFull() bool {
	e := s.engine.Load()
	return e != nil && e.space.full.Load() && e.seen.Load().Replicas.Len() > 0
}

// free returns how many more bytes the log can take, if that is known.
func (d *diskSpace) free() (free int64, known bool) {
	free, err := d.e.disk.Free()
	return free, err == nil
}

// checkSpaceToSave returns an error if files with so many bytes of keys could fill the disk, which the Raft log needs too.
func (d *diskSpace) checkSpaceToSave(bytes int64) error {
	needed := bytes + bytes/2 // Base64 adds a third
	if free, isKnown := d.free(); isKnown && free < needed {
		return fmt.Errorf("saving its keys needs %d MiB of free disk space; free some, or enlarge the disk", needed>>20+1)
	}
	return nil
}

// diskBytes estimates what values take in the log from their [shard.size].
func diskBytes(keys, bytes int) int64 {
	const savedPerKey = 48
	return int64(bytes) - savedPerKey*int64(keys)
}

// liveBytes estimates what a compaction writes.
func (d *diskSpace) liveBytes() (live int64) {
	d.e.each(func(s *shard) { live += s.liveBytes() })
	return live
}

// isPressed reports whether a compaction will soon no longer fit.
func (d *diskSpace) isPressed() bool {
	free, isKnown := d.free()
	return isKnown && d.isPressedWith(free, d.liveBytes())
}

func (d *diskSpace) isPressedWith(free, live int64) bool {
	return free < d.neededForHolds(live)
}

// neededForHolds returns the free space below which the cleaner drops the records of frozen tables.
func (d *diskSpace) neededForHolds(live int64) int64 {
	return d.neededToCompact(live, 0) + live/4 + 2*diskHeadroom
}

// dropBefore deletes the log's records before one, and counts the space that this frees.
func (d *diskSpace) dropBefore(record uint64) error {
	d.dropping.Lock()
	defer d.dropping.Unlock()

	size := d.e.disk.Size()
	err := d.e.disk.DropBefore(record)
	d.freed.Add(max(0, size-d.e.disk.Size()))
	return err
}

const overtakenText = "had to delete the snapshot that was being read"

// isOvertaken recognizes [diskSpace.errOvertaken], also in the response of another node.
func isOvertaken(err error) bool {
	refusal, isRefusal := errors.AsType[*fsm.Error](err)
	return isRefusal && strings.HasPrefix(refusal.Message, overtakenText)
}

// errOvertaken returns the error of a frozen table whose records were dropped. It names the space that the disk would lack
// now if it had kept them. freedBefore is [diskSpace.freed] at the freeze.
func (d *diskSpace) errOvertaken(kind fsm.Kind, freedBefore int64) error {
	needed := d.neededForHolds(d.liveBytes())

	d.dropping.Lock()
	defer d.dropping.Unlock()
	free, _ := d.free() // only a disk that is measured can be pressed
	missing := needed - free + d.freed.Load() - freedBefore
	return fsm.Errorf(kind, "node", d.e.node, overtakenText+", because its disk lacks at least %d MiB to keep it during writes", max(0, missing)>>20+1).
		WithHint("enlarge that disk, or try again when there are fewer writes")
}

// run measures the disk until ctx ends.
func (d *diskSpace) run(ctx context.Context) {
	if _, err := d.e.disk.Free(); errors.Is(err, errors.ErrUnsupported) {
		return
	}

	for {
		select {
		case <-time.After(async.UntilTick(measureEvery)):
		case <-d.e.writer.grown:
		case <-ctx.Done():
			return
		}

		if free, isFull := d.measure(ctx); isFull {
			d.refusesCopies.Store(!d.copiesFit(ctx, free))
		}
	}
}

// measure finds out whether the store is full, and tells the others if it is.
func (d *diskSpace) measure(ctx context.Context) (free int64, isFull bool) {
	wasFull := d.full.Load()
	wasCompacting := d.compacting.Load()
	rewritten := d.rewritten.Load()
	isCritical := false
	free, known := d.free()
	live := d.count(free, known)
	if known {
		spare := min(free-minFreeDisk, free+d.e.disk.Size()-2*live-diskHeadroom)
		if !wasCompacting && !d.compacting.Load() { // other files may have taken the space for it
			spare = min(spare, free-d.neededToCompact(live, rewritten))
		}
		isFull = spare < 0 || (wasFull && spare < resumeMargin)
		isCritical = isFull && isCriticalWith(free, d.neededToCompact(live, rewritten))
	}

	d.wasPressed.Store(known && d.isPressedWith(free, live))
	d.critical.Store(isCritical)
	if isFull != wasFull {
		d.full.Store(isFull)
		d.refusesCopies.Store(isFull)
	}
	if isCritical {
		d.announce(ctx, callCritical)
	}
	if isFull {
		d.announce(ctx, callFull)
	}
	return free, isFull
}

// neededToCompact returns the free space that clients must leave, or the log could never shrink. rewritten is the earlier
// value of [diskSpace.rewritten]. An erasure goes on beside their writes, and its rest must always fit.
func (d *diskSpace) neededToCompact(live, rewritten int64) int64 {
	rewritten = max(rewritten, d.rewritten.Load())
	if rewritten == 0 {
		return live
	}
	return live - rewritten + minFreeDisk
}

// announce makes a call at all other stores.
func (d *diskSpace) announce(ctx context.Context, call string) {
	for _, store := range d.e.cluster.State().Stores.All() {
		if store.Node == "" || store.Number == d.e.number {
			continue
		}

		d.e.wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, fullFor)
			defer cancel()
			_, _ = d.e.cluster.Call(ctx, store.Node, call, strconv.AppendUint(nil, d.e.number, 10)) // it is repeated each second
		})
	}
}

// announcements are the other stores that have lately made one of those calls.
type announcements struct {
	// until maps the numbers of the stores to the time until which their call holds.
	until  sync.Map
	hasAny atomic.Bool
}

func (a *announcements) has(store uint64) bool {
	if !a.hasAny.Load() {
		return false
	}

	until, has := a.until.Load(store)
	return has && time.Now().Before(until.(time.Time))
}

// serveAnnouncement returns the handler that adds the calling store to a list.
func (s *Store) serveAnnouncement(listOf func(*diskSpace) *announcements) rpc.Handler {
	return func(_ context.Context, raw []byte) ([]byte, error) {
		e := s.engine.Load()
		if e == nil {
			return nil, errClosed()
		}
		number, err := strconv.ParseUint(string(raw), 10, 64)
		if err != nil {
			return nil, fsm.Errorf(fsm.Invalid, "", "", "the store has an invalid number: %v", err)
		}

		list := listOf(e.space)
		list.until.Store(number, time.Now().Add(fullFor))
		list.hasAny.Store(true)
		return nil, nil
	}
}

// isFull reports whether a store is known to lack the disk space to grow.
func (d *diskSpace) isFull(store uint64) bool {
	if store == d.e.number {
		return d.full.Load()
	}
	return d.othersFull.has(store)
}

// fullReplica returns an in-sync store that is full, or 0, and whether the shard can go on without those. A multi
// shard cannot, because each replica may have writes of its own. The caller has the shard's lock.
func (d *diskSpace) fullReplica(s *shard) (full uint64, enoughLeft bool) {
	inSync := s.inSync()
	left := len(inSync)
	for _, store := range inSync {
		if !s.keyspace.InMemory && d.isFull(store) {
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

// admit cancels a request that stores a value in a shard which depends on a full disk. The caller has the shard's lock.
func (d *diskSpace) admit(s *shard, b *begun) {
	if len(b.tx.writes) == 0 || b.isUpkeep {
		return
	}

	full, enoughLeft := d.fullReplica(s)
	if full == 0 || enoughLeft || !slices.ContainsFunc(b.tx.writes, func(w *Entry) bool { return !w.Deleted }) {
		return
	}
	if d.admitsExchange(s, b.exchange) {
		return
	}

	b.tx.Cancel()
	b.reply = reply{err: d.errFull(full)}
}

func (d *diskSpace) errFull(store uint64) error {
	return fsm.Errorf(fsm.OutOfMemory, "node", d.e.seen.Load().NodeWith(store), "has no disk space for more keys and values").
		WithHint("free disk space on that node; `paceline status` says whether keys or other files take it")
}

// refusesCopy reports whether the store has no disk space to catch up with a shard. The caller has the shard's lock.
func (d *diskSpace) refusesCopy(s *shard) bool {
	return d.refusesCopies.Load() && s.keyspace != nil && !s.keyspace.InMemory && !slices.Contains(s.Row().InSync, d.e.number)
}

// copiesFit reports whether the disk can take the shards in which this store is not in sync, and then a compaction.
func (d *diskSpace) copiesFit(ctx context.Context, free int64) bool {
	ctx, cancel := context.WithTimeout(ctx, measureEvery)
	defer cancel()

	st := d.e.seen.Load()
	needed := int64(0)
	for name, k := range st.Keyspaces.All() {
		rows := st.ReplicasOf(name)
		if k.InMemory || len(rows) == 0 {
			continue
		}

		loads, _, err := d.load(ctx, name)
		if err != nil {
			return false
		}
		sizes := map[int]int64{}
		for _, l := range loads {
			sizes[l.Shard] = diskBytes(l.Keys, l.NominalBytes)
		}

		for n, row := range rows {
			if slices.Contains(row.InSync, d.e.number) {
				needed += sizes[n]
			} else if slices.Contains(row.Target, d.e.node) {
				needed += 2 * sizes[n] // a leader that has not reported its size is not sending a copy either
			}
		}
	}
	return ctx.Err() == nil && needed <= free
}
