// Package measure has the proxy's measurements: latencies, arrival rates, and an estimate of the queue inside an instance.
package measure

import (
	"math/bits"
	"sync/atomic"
	"time"
)

// Histogram counts durations in buckets whose width is an eighth of their
// lower bound, from 16 µs to more than an hour, so that a quantile is off by
// at most 12 %. Its zero value is ready; observing is one atomic add.
type Histogram struct {
	buckets [NumBuckets]atomic.Uint64
}

// The layout of the buckets: SubBuckets for each doubling, and NumBuckets in all.
const (
	histogramUnit = 16 * time.Microsecond
	SubBuckets    = 8
	numOctaves    = 28
	NumBuckets    = numOctaves * SubBuckets
)

// Observe counts a duration.
func (h *Histogram) Observe(d time.Duration) { h.buckets[bucketOf(d)].Add(1) }

// bucketOf returns the bucket of a duration: the position of its highest bit
// and the three bits below it.
func bucketOf(d time.Duration) int {
	u := uint64(max(d, 0) / (histogramUnit / SubBuckets))
	if u < SubBuckets {
		return int(u)
	}
	octave := bits.Len64(u) - 3
	return min(octave*SubBuckets+int(u>>(octave-1))-SubBuckets, NumBuckets-1)
}

// UpperBound returns the duration at which the next bucket begins.
func UpperBound(bucket int) time.Duration {
	next := bucket + 1
	octave := next / SubBuckets
	if octave == 0 {
		return time.Duration(next) * histogramUnit / SubBuckets
	}
	return time.Duration(SubBuckets+next%SubBuckets) << (octave - 1) * histogramUnit / SubBuckets
}

// Counts copies the buckets.
func (h *Histogram) Counts() (c [NumBuckets]uint64) {
	for k := range h.buckets {
		c[k] = h.buckets[k].Load()
	}
	return c
}
