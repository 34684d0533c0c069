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

	at time.Time
}

func (b *BadValue) Error() string {
	return fmt.Sprintf("entry %q cannot be read from the disk (%v), and no other replica has returned it", b.Item.Key, b.Cause)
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
	if len(d.found) < maxRemembered {
		d.found = append(d.found, BadValue{Shard: shard, Item: item, Cause: cause})
	}
}

func (d *Damage) noteLoss(shard Shard, item Item, cause error) error {
	d.mu.Lock()
	defer d.mu.Unlock()

	if d.lost == nil {
		d.lost = map[Spot]*BadValue{}
	}
	bad := &BadValue{Shard: shard, Item: item, Cause: cause, at: time.Now()}
	if spot := item.Value.spot; len(d.lost) < maxRemembered || d.lost[spot] != nil {
		d.lost[spot] = bad
	}
	return bad
}

func (d *Damage) recentLoss(spot Spot) error {
	d.mu.Lock()
	defer d.mu.Unlock()

	if bad := d.lost[spot]; bad != nil && time.Since(bad.at) < retryLossAfter {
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
