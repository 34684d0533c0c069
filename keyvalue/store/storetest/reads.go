package storetest

import (
	"bytes"
	"fmt"
	"slices"
	"sync"
	"time"
)

// ReadFault is what happens to the read of a value that stays in the log. The read waits first, and then fails or returns.
type ReadFault struct {
	// Delay is how long the read takes. With Hangs, it waits for the repair.
	Delay time.Duration
	Hangs bool
	// Err is the read's error.
	Err error
	// FlipsBit changes the bytes, and reports no error.
	FlipsBit bool
}

// spoilage is a fault of the values that have a text, in the records up to last.
type spoilage struct {
	ReadFault
	text     []byte
	last     uint64
	repaired chan struct{}
}

// Spoil gives a fault to the values that have a text and are in the log now. A value that is written again is healthy, and
// a replay notices nothing. repair ends the fault and the reads that wait. Call it before the test ends if they hang.
func (d *Disk) Spoil(text string, fault ReadFault) (repair func()) {
	_, last := d.Bounds()
	s := &spoilage{ReadFault: fault, text: []byte(text), last: last, repaired: make(chan struct{})}

	d.mu.Lock()
	defer d.mu.Unlock()
	d.spoiled = append(d.spoiled, s)

	return sync.OnceFunc(func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.spoiled = slices.DeleteFunc(d.spoiled, func(other *spoilage) bool { return other == s })
		close(s.repaired)
	})
}

// IsSpoiled reports whether the log still has a record with a fault.
func (d *Disk) IsSpoiled() bool {
	d.mu.Lock()
	defer d.mu.Unlock()

	for n, record := range d.records {
		if d.spoilageOf(d.first+uint64(n), record) != nil {
			return true
		}
	}
	return false
}

// spoilageOf returns the fault of some bytes of a record, or nil. The caller has the lock.
func (d *Disk) spoilageOf(at uint64, b []byte) *spoilage {
	for _, s := range d.spoiled {
		if at <= s.last && bytes.Contains(b, s.text) {
			return s
		}
	}
	return nil
}

// ReadPart implements [store.Log].
func (d *Disk) ReadPart(at uint64, offset int, b []byte) error {
	s, err := d.copyPart(at, offset, b)
	if s == nil {
		return err
	}

	var delay <-chan time.Time
	if !s.Hangs {
		delay = time.After(s.Delay)
	}
	select {
	case <-delay:
	case <-s.repaired:
		return nil
	}

	if s.FlipsBit {
		b[len(b)/2] ^= 1
	}
	return s.Err
}

// ReadCachedPart implements [store.Log]. Of the values with a fault, the cache has only those with a flipped bit.
func (d *Disk) ReadCachedPart(at uint64, offset int, b []byte) (isRead bool) {
	if !d.IsCached {
		return false
	}

	s, err := d.copyPart(at, offset, b)
	if s != nil && s.FlipsBit {
		b[len(b)/2] ^= 1
		return true
	}
	return s == nil && err == nil
}

// copyPart fills b from a record, and returns the fault of those bytes, or nil.
func (d *Disk) copyPart(at uint64, offset int, b []byte) (*spoilage, error) {
	record, err := d.Read(at)
	if err != nil {
		return nil, err
	}
	if offset+len(b) > len(record) {
		return nil, fmt.Errorf("record %d has only %d bytes", at, len(record))
	}
	copy(b, record[offset:])

	d.mu.Lock()
	defer d.mu.Unlock()
	return d.spoilageOf(at, b), nil
}
