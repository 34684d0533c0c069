package async

import (
	"math/rand/v2"
	"time"
)

// Backoff is a series of delays that doubles from First up to Max. It has no state, so one value serves all loops of a
// kind, and a zero time.Duration in a struct stands for "no failure yet". Libraries such as cenkalti/backoff need an
// object for each loop, and most of our loops also wake on an event.
//
//	for wait := b.First; try() != nil && Sleep(ctx, wait); wait = b.Next(wait) {
type Backoff struct{ First, Max time.Duration }

// Next returns the delay that follows last, which is 0 before the first one.
func (b Backoff) Next(last time.Duration) time.Duration {
	if last > b.Max/2 {
		return b.Max
	}
	return min(max(2*last, b.First), b.Max)
}

// Nth returns the delay after n failures in a row. An n below 1 counts as 1.
func (b Backoff) Nth(n int) time.Duration {
	delay := b.Next(0)
	for ; n > 1 && delay < b.Max; n-- {
		delay = b.Next(delay)
	}
	return delay
}

// Jitter returns a random time from half of d to one and a half, so that nodes that failed together do not retry together.
func Jitter(d time.Duration) time.Duration {
	if d <= 0 {
		return 0
	}
	return d/2 + rand.N(d)
}
