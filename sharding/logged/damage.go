package logged

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	// retryLossAfter spares the disk and the other replicas a stream of requests for a value that nobody has.
	retryLossAfter = time.Second
	// maxRemembered bounds the lost values, and the findings that await a report, if a whole disk is bad.
	maxRemembered = 1000
)

// BadValue is a value that the disk has not returned. As an error, it says that no other replica has returned it either.
type BadValue struct {
	Shard Shard
	Item  Item
	Cause error
	// IsSlow says that the disk has neither returned it in time, nor failed. It is then never an error.
	IsSlow bool

	at time.Time
}

// Error does not name the entry, because no log may have a key.
func (b *BadValue) Error() string {
	return fmt.Sprintf("a value cannot be read from the disk (%v), and no other replica has returned it", b.Cause)
}

// IsLost reports whether an error is a [*BadValue].
func IsLost(err error) bool {
	_, is := errors.AsType[*BadValue](err)
	return is
}

// Damage remembers the values that the disk has not returned.
type Damage struct {
	mu     sync.Mutex
	newest uint64
	found  []BadValue
	lost   map[Spot]*BadValue
}

func (d *Damage) note(shard Shard, item Item, cause error) {
	d.mu.Lock()
	defer d.mu.Unlock()

	d.newest = max(d.newest, item.Value.spot.Record)
	if slow := d.lost[item.Value.spot]; slow != nil && slow.IsSlow { // it has failed at last
		d.lost[item.Value.spot] = &BadValue{Shard: shard, Item: item, Cause: cause, at: time.Now()}
	}
	if len(d.found) < maxRemembered {
		d.found = append(d.found, BadValue{Shard: shard, Item: item, Cause: cause})
	}
}

// noteLoss remembers a value that no replica has returned, and returns the error for its reader.
func (d *Damage) noteLoss(shard Shard, item Item, cause error) error {
	d.mu.Lock()
	defer d.mu.Unlock()

	spot := item.Value.spot
	bad := &BadValue{Shard: shard, Item: item, Cause: cause, IsSlow: !isDamage(cause), at: time.Now()}
	earlier := d.lost[spot]
	if bad.IsSlow && earlier != nil && !earlier.IsSlow { // it is about to fail again
		bad.Cause, bad.IsSlow = earlier.Cause, false
	}

	capacity := maxRemembered
	if bad.IsSlow { // a slow disk must not hide lost values
		capacity /= 2
	}
	if d.lost == nil {
		d.lost = map[Spot]*BadValue{}
	}
	if earlier != nil || len(d.lost) < capacity {
		d.lost[spot] = bad
	}

	if bad.IsSlow {
		return cause
	}
	return bad
}

func (d *Damage) recentLoss(spot Spot) error {
	d.mu.Lock()
	defer d.mu.Unlock()

	if bad := d.lost[spot]; bad != nil && !bad.IsSlow && time.Since(bad.at) < retryLossAfter {
		return bad
	}
	return nil
}

// Lost returns the values whose last load has failed at all replicas.
func (d *Damage) Lost() []*BadValue {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Collect(maps.Values(d.lost))
}

// Forget says that a lost value was read after all, or is no longer needed.
func (d *Damage) Forget(spot Spot) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.lost, spot)
}

// TakeFound returns the bad values since the last call, also those that another replica has supplied.
func (d *Damage) TakeFound() (found []BadValue) {
	d.mu.Lock()
	defer d.mu.Unlock()

	found, d.found = d.found, nil
	return found
}

// Newest returns the newest record that has had a bad value; 0 for none. The log would not open again while it has that.
func (d *Damage) Newest() uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.newest
}
