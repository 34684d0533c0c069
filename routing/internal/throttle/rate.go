package throttle

import (
	"sync/atomic"
	"time"
)

// Bucket limits a rate by the generic cell rate algorithm (ITU-T I.371): one
// word holds the time at which the bucket would be full again. The zero value
// is ready. It allows a burst of one second's worth.
type Bucket struct{ full atomic.Int64 }

// Take takes one request from the bucket, or tells how long to wait for the next.
func (b *Bucket) Take(now time.Duration, perSecond int) (wait time.Duration, ok bool) {
	return b.TakeWithin(now, perSecond, time.Second)
}

// TakeWithin is take with a burst of another time's worth.
func (b *Bucket) TakeWithin(now time.Duration, perSecond int, burst time.Duration) (wait time.Duration, ok bool) {
	interval := int64(time.Second) / int64(perSecond)
	for {
		old := b.full.Load()
		next := max(old, int64(now)) + interval
		if over := next - int64(now) - int64(burst); over > 0 {
			return time.Duration(over), false
		}
		if b.full.CompareAndSwap(old, next) {
			return 0, true
		}
	}
}
