package logged

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

const (
	// maxParallel is how many values of one request are read at a time.
	maxParallel = 8
	// maxBlocked is how many reads of all requests may wait for the disk. Each takes a thread.
	maxBlocked = 64
	// patience is how long a read waits for the disk, before another replica is asked.
	patience = 2 * time.Second
)

var (
	errDropped  = fsm.Errorf(fsm.Unavailable, "", "", "the store has deleted the file with a value while it was read").WithHint("try again")
	errSlow     = fsm.Errorf(fsm.Unavailable, "", "", "the disk has not returned a value within %s, and neither has another replica", patience)
	errClosed   = fsm.Errorf(fsm.Unavailable, "", "", "the store was closed while a value was read").WithHint("try again")
	errChecksum = errors.New("checksum mismatch")
)

// Shard identifies a shard at all stores.
type Shard struct{ Keyspace, Place uint64 }

// Log is one opening of a store's log.
type Log interface {
	// ReadAt reads a part of a record, which need not be on the disk yet.
	ReadAt(record uint64, offset int, b []byte) error
	// ReadCached is ReadAt for bytes that are in memory. It never waits for the disk.
	ReadCached(record uint64, offset int, b []byte) (isRead bool)
	// First returns the oldest record.
	First() uint64
}

// Fetch asks the other replicas for an item's value, and returns the first that matches its spot.
type Fetch func(ctx context.Context, shard Shard, item Item) (value []byte, isFound bool)

// Reader reads the values of one opening of a log. Record numbers can recur in another one.
type Reader struct {
	log      Log
	fetch    Fetch
	blocked  chan struct{}
	isClosed atomic.Bool

	Damage Damage
	Holds  Holds
}

// NewReader returns a reader.
func NewReader(log Log, fetch Fetch) *Reader {
	return &Reader{log: log, fetch: fetch, blocked: make(chan struct{}, maxBlocked)}
}

// Close makes all later reads fail. It must precede the closing of the log.
func (r *Reader) Close() { r.isClosed.Store(true) }

// Begin returns the reads of one piece of work on a shard.
func (r *Reader) Begin(shard Shard) *Reads { return &Reads{reader: r, shard: shard} }

// Load puts the values of a shard's items into memory. Its caller has no lock.
func (r *Reader) Load(ctx context.Context, shard Shard, items []Item) error {
	if !slices.ContainsFunc(items, func(i Item) bool { return i.Value.spot.Record != 0 }) {
		return nil
	}

	for n, result := range r.loadAll(ctx, shard, items) {
		if result.err != nil {
			return result.err
		}
		items[n].Value = InMemory(result.text)
	}
	return nil
}

// LoadOwn returns a value from this store alone, for another replica.
func (r *Reader) LoadOwn(ctx context.Context, shard Shard, item Item) (string, error) {
	if text, isInMemory := item.Value.Text(); isInMemory {
		return text, nil
	}

	text, err := r.read(ctx, item.Value.spot)
	if isDamage(err) {
		r.Damage.note(shard, item, err)
	}
	return text, err
}

type result struct {
	text string
	err  error
}

func (r *Reader) loadAll(ctx context.Context, shard Shard, items []Item) []result {
	results := make([]result, len(items))
	var uncached []int
	for n := range items {
		text, isRead := items[n].Value.Text()
		if !isRead {
			text, isRead = r.readCached(items[n].Value.spot)
		}
		if results[n].text = text; !isRead {
			uncached = append(uncached, n)
		}
	}

	var taken atomic.Int64
	var wg sync.WaitGroup
	for range min(maxParallel, len(uncached)) {
		wg.Go(func() {
			for next := int(taken.Add(1)); next <= len(uncached); next = int(taken.Add(1)) {
				n := uncached[next-1]
				results[n].text, results[n].err = r.load(ctx, shard, items[n])
			}
		})
	}
	wg.Wait()
	return results
}

// load reads a value from the disk, or else from another replica.
func (r *Reader) load(ctx context.Context, shard Shard, item Item) (string, error) {
	spot := item.Value.spot
	if err := r.Damage.recentLoss(spot); err != nil {
		return "", err
	}

	text, err := r.read(ctx, spot)
	switch {
	case err == nil:
		r.Damage.Forget(spot)
		return text, nil
	case isDamage(err):
		r.Damage.note(shard, item, err)
	case !errors.Is(err, errSlow):
		return "", err
	}

	if value, isFound := r.fetch(ctx, shard, item); isFound && spot.Matches(value) {
		r.Damage.Forget(spot)
		return string(value), nil
	}
	switch {
	case !isDamage(err):
		return "", err
	case ctx.Err() != nil: // the others may have it
		return "", errSlow
	}
	return "", r.Damage.noteLoss(shard, item, err)
}

// isDamage reports whether an error of [Reader.read] says that the disk does not have the value.
func isDamage(err error) bool {
	return err != nil && !errors.Is(err, errSlow) && !errors.Is(err, errDropped) && !errors.Is(err, errClosed)
}

// read waits for the disk in a goroutine of its own, because nothing can interrupt that.
func (r *Reader) read(ctx context.Context, spot Spot) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()

	select {
	case r.blocked <- struct{}{}:
	case <-ctx.Done():
		return "", errSlow
	}

	done := make(chan result, 1)
	go func() {
		defer func() { <-r.blocked }()
		text, err := r.readChecked(spot, func(b []byte) error { return r.log.ReadAt(spot.Record, int(spot.Offset), b) })
		done <- result{text, err}
	}()

	select {
	case got := <-done:
		return got.text, r.explain(spot, got.err)
	case <-ctx.Done():
		return "", errSlow
	}
}

// explain replaces an error that is no fault of the disk.
func (r *Reader) explain(spot Spot, err error) error {
	switch {
	case r.isClosed.Load():
		return errClosed
	case err != nil && spot.Record < r.log.First():
		return errDropped
	}
	return err
}

func (r *Reader) readCached(spot Spot) (text string, isRead bool) {
	text, err := r.readChecked(spot, func(b []byte) error {
		if !r.log.ReadCached(spot.Record, int(spot.Offset), b) {
			return errSlow
		}
		return nil
	})
	return text, err == nil && !r.isClosed.Load()
}

var buffers = sync.Pool{New: func() any { return new([]byte) }}

func (r *Reader) readChecked(spot Spot, read func([]byte) error) (string, error) {
	buffer := buffers.Get().(*[]byte)
	defer buffers.Put(buffer)

	*buffer = slices.Grow((*buffer)[:0], int(spot.Length))[:spot.Length]
	if err := read(*buffer); err != nil {
		return "", err
	}
	if !spot.Matches(*buffer) {
		return "", errChecksum
	}
	return string(*buffer), nil
}
