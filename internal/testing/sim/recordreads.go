package sim

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"syscall"
	"time"

	"github.com/pacelinehq/paceline/keyvalue/store"
)

const (
	// storeSpareLog is how large a store lets its log grow beyond twice its data. No run writes that much, so a disk adds
	// all but spareLog of it to the size that it reports.
	storeSpareLog = 64 << 20
	spareLog      = 8 << 10
)

var (
	errFlipped = errors.New("the record has a wrong checksum")
	// errUnreadable passes, like an error of a network disk. It is no damage.
	errUnreadable = syscall.ETIMEDOUT
)

var _ store.EagerLog = processRecords{}

// ValueStats counts what has happened to the values in the stores' logs.
type ValueStats struct {
	// CachedReads were served by the page cache, and DiskReads by the disk.
	CachedReads, DiskReads int
	// SlowReads have waited, FailedReads have returned an error, and FlippedReads a wrong bit.
	SlowReads, FailedReads, FlippedReads int
	// Fetched counts the values that one store has got from another.
	Fetched int
	// DroppedRecords were trimmed by the cleaner, and RefusedAppends have met a full disk.
	DroppedRecords, RefusedAppends int
	// ReplacedStores were damaged, and have been set aside.
	ReplacedStores int
}

func (s *ValueStats) add(o ValueStats) {
	s.CachedReads += o.CachedReads
	s.DiskReads += o.DiskReads
	s.SlowReads += o.SlowReads
	s.FailedReads += o.FailedReads
	s.FlippedReads += o.FlippedReads
	s.Fetched += o.Fetched
	s.DroppedRecords += o.DroppedRecords
	s.RefusedAppends += o.RefusedAppends
	s.ReplacedStores += o.ReplacedStores
}

func (d *Disk) valueStats() ValueStats {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.counts
}

// chooseValuesOnDisk decides whether the store on a new disk leaves every value in its log, and whether its cleaner has work.
// The seed leaves that out for planted bugs, whose schedules are tuned without it.
func (w *World) chooseValuesOnDisk(d *Disk) {
	isDrawn := w.opt.Bug == BugNone && w.newRand(7400).IntN(2) == 0
	d.keepsEveryValue = isDrawn || w.opt.EveryValue || w.opt.BadDisks != ""

	countsRecords := w.opt.PowerCut != "" || w.opt.MultiDisk != "" // their damage assumes that none was dropped
	if d.keepsEveryValue && !countsRecords {
		d.padding = storeSpareLog - spareLog
	}
}

// KeepsEveryValue implements [store.EagerLog].
func (p processRecords) KeepsEveryValue() bool { return p.disk.keepsEveryValue }

// ReadPart implements [store.Log].
func (p processRecords) ReadPart(at uint64, offset int, b []byte) error {
	d := p.disk
	d.mu.Lock()
	latency := d.readLatency
	d.mu.Unlock()
	time.Sleep(latency)

	d.mu.Lock()
	defer d.mu.Unlock()
	d.counts.DiskReads++
	if latency > 0 {
		d.counts.SlowReads++
	}
	if d.failsReads {
		d.counts.FailedReads++
		return errUnreadable
	}
	return d.copyPart(at, offset, b)
}

// ReadCachedPart implements [store.Log]. Half of the reads hit the page cache.
func (p processRecords) ReadCachedPart(at uint64, offset int, b []byte) (isRead bool) {
	d := p.disk
	d.mu.Lock()
	defer d.mu.Unlock()

	if oneIn(2) || d.copyPart(at, offset, b) != nil {
		return false
	}
	d.counts.CachedReads++
	return true
}

// copyPart checks nothing, so it returns a flipped bit. The caller has the lock.
func (d *Disk) copyPart(at uint64, offset int, b []byte) error {
	record, err := d.records.get(at)
	if err != nil {
		return err
	}
	if offset+len(b) > len(record) {
		return fmt.Errorf("record %d has only %d bytes", at, len(record))
	}

	copy(b, record[offset:])
	if bad, isFlipped := d.records.flipped[at]; isFlipped && offset <= bad && bad < offset+len(b) {
		b[bad-offset] ^= 1
		d.counts.FlippedReads++
	}
	return nil
}

// setReadLatency makes every further read of a value take this long, unless it hits the page cache.
func (d *Disk) setReadLatency(latency time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.readLatency = latency
}

// setFailsReads makes every further read of a record fail, or work again.
func (d *Disk) setFailsReads(fails bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.failsReads = fails
}

// flipBit damages a random byte of the store's log, until its record is dropped.
func (d *Disk) flipBit(rng *rand.Rand) {
	d.mu.Lock()
	defer d.mu.Unlock()

	r := &d.records
	if r.flipped == nil {
		r.flipped = map[uint64]int{}
	}
	offset := int(rng.Float64() * float64(r.bytes))
	for n, record := range r.list {
		if offset < len(record) {
			r.flipped[r.dropped+1+uint64(n)] = offset
			return
		}
		offset -= len(record)
	}
}
