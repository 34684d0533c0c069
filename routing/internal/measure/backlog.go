package measure

import (
	"math"
	"sync/atomic"
	"time"
)

const (
	// judgeAfter is the fewest responses from which a queue is judged.
	judgeAfter = 8
	// minQueueDelay is the shortest delay that counts as a queue.
	minQueueDelay = 5 * time.Millisecond
	// acceptSlowerOver is how slowly a longer response time becomes the normal one.
	acceptSlowerOver = 30 * time.Minute
)

// Backlog estimates how many requests wait inside an instance. As in CoDel, a queue shows in the
// fastest response: slow requests and long polls raise the mean, but a queue delays every request.
type Backlog struct {
	// Requests write these, and Judge resets them. A request is alone if it found no other in flight.
	fastest, aloneSum, aloneCount atomic.Int64

	// The caller serializes Judge and Waiting, which use the rest. The first three are from the last judgement.
	at      time.Duration
	answers Reading
	pending int
	// unloaded is the response time without a queue.
	unloaded time.Duration
	// hasQueue is the verdict. While it is set, pending requests beyond both of these wait: as many
	// as the instance last held without a queue, and as many as it works on at a time.
	hasQueue      bool
	held, working float64
}

// Answered records the time until the head of a response. Under load it only reads.
func (b *Backlog) Answered(took time.Duration, alone bool) {
	for was := b.fastest.Load(); was == 0 || int64(took) < was; was = b.fastest.Load() {
		if b.fastest.CompareAndSwap(was, max(int64(took), 1)) {
			break
		}
	}
	if alone {
		b.aloneSum.Add(int64(took))
		b.aloneCount.Add(1)
	}
}

// Judge decides whether the instance has a queue, if it has given enough responses since the last
// time. Otherwise the verdict stands. proxies is the most that share the instance.
func (b *Backlog) Judge(now time.Duration, answers Reading, pending, proxies int) {
	n, span := answers.Requests-b.answers.Requests, now-b.at
	b.hasQueue = b.hasQueue && pending > 0
	if n < judgeAfter || b.fastest.Load() == 0 {
		return
	}
	fastest, mean := time.Duration(b.fastest.Swap(0)), time.Duration((answers.Latency-b.answers.Latency)/n)
	b.learn(fastest, mean, span)
	b.working = float64(n) * b.unloaded.Seconds() / span.Seconds()
	isDelayed := fastest > 2*b.unloaded+minQueueDelay && fastest > mean/3
	// If the responses would not keep one worker busy, requests wait for something else, as long polls do.
	isBusy := b.working*float64(proxies) >= 0.5
	b.hasQueue = isDelayed && isBusy
	if !isDelayed {
		b.held = float64(min(b.pending, pending))
		b.held += 3 * math.Sqrt(b.held) // the scatter of random arrivals
	}
	b.at, b.answers, b.pending = now, answers, pending
}

// learn updates the unloaded response time. Requests that were alone show it best, and even an
// instance that is overloaded from its start has had one. In doubt the longer time counts.
func (b *Backlog) learn(fastest, mean, span time.Duration) {
	switch n := b.aloneCount.Swap(0); {
	case n > 0:
		alone := time.Duration(b.aloneSum.Swap(0) / n)
		b.unloaded = max(alone, (3*b.unloaded+alone)/4)
	case b.unloaded == 0:
		b.unloaded = fastest
	case mean < b.unloaded:
		b.unloaded = (3*b.unloaded + mean) / 4
	case b.hasQueue:
		b.unloaded += time.Duration(float64(mean-b.unloaded) * min(1, span.Seconds()/acceptSlowerOver.Seconds()))
	}
}

// Waiting returns how many of the instance's pending requests wait.
func (b *Backlog) Waiting(pending int) float64 {
	if !b.hasQueue {
		return 0
	}
	return max(0, float64(pending)-max(b.held, b.working))
}

// Reading is the value of an instance's counters at the last sample.
type Reading struct{ Requests, Latency uint64 }
