package logged

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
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
	errSlow     = fsm.Errorf(fsm.Unavailable, "", "", "the disk has not returned a value in time, and neither has another replica")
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
	// reading has the [*diskRead] of each spot for which the disk has not responded yet.
	reading sync.Map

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

	return r.read(ctx, shard, item)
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
		results[n].text = text
		if !isRead {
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

	firstTry, cancel := context.WithTimeout(ctx, halfOfRest(ctx))
	defer cancel()
	text, err := r.read(firstTry, shard, item)
	if !isDamage(err) && !errors.Is(err, errSlow) {
		return text, err
	}

	asking := ctx
	if errors.Is(err, errSlow) { // the disk may still deliver, so a silent replica must not take all the time
		asking, cancel = context.WithTimeout(ctx, halfOfRest(ctx))
		defer cancel()
	}
	if value, isFound := r.fetch(asking, shard, item); isFound && spot.Matches(value) {
		r.Damage.Forget(spot)
		return string(value), nil
	}

	isCutShort := asking.Err() != nil // the others may have it
	if ctx.Err() != nil {
		return "", errSlow
	}
	if errors.Is(err, errSlow) {
		text, err = r.read(ctx, shard, item)
	}
	switch {
	case !isDamage(err) && !errors.Is(err, errSlow):
		return text, err
	case isCutShort && isDamage(err):
		return "", errSlow
	}
	return "", r.Damage.noteLoss(shard, item, err)
}

// halfOfRest returns how long a request may wait for one source, so that it has time left for the next.
func halfOfRest(ctx context.Context) time.Duration {
	if deadline, has := ctx.Deadline(); has {
		return time.Until(deadline) / 2
	}
	return patience
}

// IsDropped reports whether a read has failed because the log no longer has the value's record.
func IsDropped(err error) bool { return errors.Is(err, errDropped) }

// isDamage reports whether an error of [Reader.read] says that the disk does not have the value.
func isDamage(err error) bool {
	return err != nil && !errors.Is(err, errSlow) && !errors.Is(err, errDropped) && !errors.Is(err, errClosed)
}

// diskRead is a read that all who need its value share, so that a bad sector takes only one thread.
type diskRead struct {
	result
	done chan struct{}
}

// read waits for the disk in a goroutine of its own, because nothing can interrupt that.
func (r *Reader) read(ctx context.Context, shard Shard, item Item) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()

	select {
	case r.blocked <- struct{}{}:
	case <-ctx.Done():
		return "", errSlow
	}

	shared, isUnderWay := r.reading.LoadOrStore(item.Value.spot, &diskRead{done: make(chan struct{})})
	read := shared.(*diskRead)
	if isUnderWay {
		<-r.blocked
	} else {
		go r.readDisk(shard, item, read)
	}

	select {
	case <-read.done:
		return read.text, read.err
	case <-ctx.Done():
		return "", errSlow
	}
}

// readDisk notes the outcome itself, because a bad sector may fail long after everybody has stopped waiting.
func (r *Reader) readDisk(shard Shard, item Item, read *diskRead) {
	spot := item.Value.spot
	text, err := r.readChecked(spot, func(b []byte) error { return r.log.ReadAt(spot.Record, int(spot.Offset), b) })
	read.result = result{text, r.explain(spot, err)}
	if read.err == nil {
		r.Damage.Forget(spot)
	} else if isDamage(read.err) {
		r.Damage.note(shard, item, read.err)
	}

	r.reading.Delete(spot)
	<-r.blocked
	close(read.done)
}

// explain replaces an error that is no fault of the disk.
func (r *Reader) explain(spot Spot, err error) error {
	switch {
	case r.isClosed.Load():
		return errClosed
	case err != nil && spot.Record < r.log.First():
		return errDropped
	case errors.Is(err, syscall.EMFILE), errors.Is(err, syscall.ENFILE):
		return errSlow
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
