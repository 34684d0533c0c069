package store

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/sharding/multi"
	"github.com/pacelinehq/paceline/sharding/replica"
)

const (
	// recordBytes is about the size of a record of the log.
	recordBytes = 1 << 20
	// A record begins with a capacity from minRecordCapacity to maxRecordCapacity.
	minRecordCapacity = 1 << 10
	maxRecordCapacity = 128 << 10
	// maxUnwritten is how much may wait for the disk before writes wait, too. It is less under a low memory limit.
	maxUnwritten = 16 << 20
	// After a write to the disk for at least gatherFrom shards, the next one waits for others, for gatherFactor
	// times as long as the last one took and maxGather at most. With 64 clients on a busy machine that
	// gives about a third more writes a second.
	gatherFrom   = 4
	gatherFactor = 4
	maxGather    = 2 * time.Millisecond
)

// writer puts the changes of all shards into the log. What comes while the disk is busy goes
// together.
type writer struct {
	log   Log
	wake  chan struct{}
	since atomic.Int64  // when the append under way began, in Unix time; 0 for none
	done  async.Signal  // some of it is on the disk
	ended chan struct{} // nothing more will be
	// grown gets a value each time that the log has grown by measureAfter bytes.
	grown        chan struct{}
	maxUnwritten int
	// keepsEveryValue is that of an [EagerLog].
	keepsEveryValue bool

	mu      sync.Mutex
	records [][]byte
	next    uint64   // where the first of them will be in the log
	writing [][]byte // the records before next, until the log has them
	bytes   int
	place   uint64 // of the newest change
	written uint64 // the place up to which all is on the disk, and the shards know it
	touched map[*shard]struct{}
	// expected is the likely size of the next append, until its first record has begun. Growing that would copy it many times.
	expected int
}

// EagerLog is a test's [Log] that can have its store leave every value in it, also small ones and those of ordinary keyspaces.
type EagerLog interface {
	KeepsEveryValue() bool
}

func newWriter(log Log) *writer {
	w := &writer{log: log, maxUnwritten: maxUnwritten, wake: make(chan struct{}, 1), ended: make(chan struct{}), grown: make(chan struct{}, 1), touched: map[*shard]struct{}{}}
	if eager, is := log.(EagerLog); is {
		w.keepsEveryValue = eager.KeepsEveryValue()
	}
	return w
}

// readUnwritten reads a part of a record that the log does not have yet, and reports whether it is one.
func (w *writer) readUnwritten(record uint64, offset int, b []byte) bool {
	w.mu.Lock()
	defer w.mu.Unlock()

	first := w.next - uint64(len(w.writing))
	switch {
	case record < first:
		return false
	case record < w.next:
		copy(b, w.writing[record-first][offset:])
	default:
		copy(b, w.records[record-w.next][offset:])
	}
	return true
}

// note takes a change of a shard, whose lock the caller has.
func (w *writer) note(s *shard, c replica.Change) (place uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	last := w.record(recordChanges)
	before := len(w.records[last])
	w.records[last] = replica.AppendNote(w.records[last], s.id, c)
	s.needs = s.needs.After(c, w.next+uint64(last))
	s.lastNote = notePosition{w.next + uint64(last), len(w.records[last])}
	return w.noted(s, len(w.records[last])-before)
}

// noteMulti is note for a shard to which every replica takes writes.
func (w *writer) noteMulti(s *shard, c multi.Change) (place uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	last := w.record(recordMulti)
	before := len(w.records[last])
	w.records[last] = multi.AppendNote(w.records[last], s.id, c)
	s.needs = c.After(s.needs, w.next+uint64(last))
	return w.noted(s, len(w.records[last])-before)
}

// record returns which record takes the next change of a kind. The caller has the lock.
func (w *writer) record(kind byte) int {
	last := len(w.records) - 1
	if last < 0 || len(w.records[last]) > recordBytes || w.records[last][0] != kind {
		capacity := min(max(w.expected, minRecordCapacity), maxRecordCapacity)
		w.records, w.expected = append(w.records, append(make([]byte, 0, capacity), kind)), 0
		last++
	}
	return last
}

func (w *writer) noted(s *shard, bytes int) (place uint64) {
	w.bytes += bytes
	w.place++
	w.touched[s] = struct{}{}
	if !s.linger.isOn {
		w.stir()
	}
	return w.place
}

// stir wakes the goroutine that writes.
func (w *writer) stir() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// identify writes down whose log it is, and returns where that stands.
func (w *writer) identify(record []byte) (at uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.records = append(w.records, record)
	w.place++
	w.stir()
	return w.next + uint64(len(w.records)) - 1
}

// unwritten returns how many bytes wait for the next append.
func (w *writer) unwritten() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.bytes
}

// waitRoom returns when the disk has caught up enough for another write.
func (w *writer) waitRoom(ctx context.Context) error {
	return w.until(ctx, func() bool { return w.bytes <= w.maxUnwritten })
}

// flush returns when all that was noted before is on the disk.
func (w *writer) flush(ctx context.Context) error {
	w.mu.Lock()
	place := w.place
	w.mu.Unlock()
	return w.until(ctx, func() bool { return w.written >= place })
}

func (w *writer) until(ctx context.Context, is func() bool) error {
	for {
		w.mu.Lock()
		if is() {
			w.mu.Unlock()
			return nil
		}
		done := w.done.Wait() // under the lock, so that no change is missed
		w.mu.Unlock()

		select {
		case <-done:
		case <-w.ended:
			return errClosed()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// silent is how long the disk has not answered.
func (w *writer) silent(now time.Time) time.Duration {
	if since := w.since.Load(); since != 0 {
		return now.Sub(time.Unix(0, since))
	}
	return 0
}

// run writes until ctx ends or the log fails.
func (w *writer) run(ctx context.Context, synced func(*shard, uint64), appended func(took time.Duration)) error {
	defer close(w.ended)
	unmeasured := 0
	for gather := time.Duration(0); ; {
		select {
		case <-w.wake:
		case <-ctx.Done():
			return nil
		}
		if gather > 0 {
			async.Sleep(ctx, gather)
		} else {
			runtime.Gosched() // the other turns of a round are about to write
		}

		done, err := w.write(synced, appended)
		if err != nil {
			return err
		}
		if done == (batch{}) {
			continue
		}
		if gather = 0; done.shards >= gatherFrom {
			gather = min(gatherFactor*done.took, maxGather)
		}

		if unmeasured += done.bytes; unmeasured >= measureAfter {
			unmeasured = 0
			wake(w.grown)
		}
	}
}

// batch describes one append.
type batch struct {
	bytes, shards int
	took          time.Duration
}

// write appends all that was noted. Only run calls it, or the opening of the store before that.
func (w *writer) write(synced func(*shard, uint64), appended func(took time.Duration)) (batch, error) {
	w.mu.Lock()
	records, place, touched := w.records, w.place, w.touched
	done := batch{bytes: w.bytes, shards: len(touched)}
	w.records, w.next, w.bytes, w.touched = nil, w.next+uint64(len(records)), 0, map[*shard]struct{}{}
	w.writing = records
	if done.bytes > 0 {
		w.expected = done.bytes + done.bytes/4
	}
	w.mu.Unlock()
	if len(records) == 0 {
		return batch{}, nil
	}

	began := time.Now()
	w.since.Store(began.UnixNano())
	if err := w.log.Append(records); err != nil {
		return batch{}, err
	}
	done.took = time.Since(began)
	w.since.Store(0)
	appended(done.took)

	for s := range touched {
		synced(s, place)
	}
	w.mu.Lock()
	w.written, w.writing = place, nil
	w.mu.Unlock()
	w.done.Fire()
	return done, nil
}
