package proxy

import (
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Requests and TCP connections that no instance can take wait, in one of two ways:
//
//	there is none, or all are full ──► waitForInstance: until one is known or free
//	those asked refuse connections ──► waitWhileRefused: until one accepts a
//	                                   connection, the plan changes, or a pause is over
//
// The second kind has a queue of its own. An attempt that is refused releases its
// instance, which wakes the first queue; it must not wake the next refused request.

// queueWait is how long one request, or TCP connection, waits in all.
type queueWait struct {
	until time.Duration // zero before the first wait
	pause time.Duration // before the last attempt at instances that have refused
}

// left returns how long the request may still wait. The first call begins the wait.
func (w *queueWait) left(t *target, now time.Duration) time.Duration {
	if w.until == 0 {
		w.until = now + t.spec.Timeouts.Queue.Std()
		t.events.queued.Add(1)
	}
	return w.until - now
}

// waitForInstance waits until again has found an instance of a service, or reports
// for another reason that the wait is over. It calls again at the beginning, and
// with woken set whenever an instance may have become free or known. It has a group
// at size 0 started.
func (p *Proxy) waitForInstance(t *target, w *queueWait, again func(woken bool) bool) {
	if p.waker.isClosed(t) {
		return
	}
	for {
		turn := t.queue.join(t.room(&t.queue))
		if turn == nil {
			t.events.queueFull.Add(1)
			return
		}
		// Between the pick that found nothing and joining, an instance may
		// have become free.
		if again(false) {
			t.queue.leave(turn)
			return
		}
		left := w.left(t, p.clock.now())
		p.waker.request(t.service)
		switch {
		case !p.sleep(&t.queue, turn, left):
			t.events.queueTimeouts.Add(1)
			return
		case again(true):
			return
		}
	}
}

// waitWhileRefused waits a moment after instances have refused a connection, and
// reports whether to ask them again. A process that was just launched does not listen
// yet, and one that has ended is about to be replaced.
func (p *Proxy) waitWhileRefused(t *target, w *queueWait) bool {
	if p.waker.isClosed(t) {
		return false
	}
	turn := t.refused.join(t.room(&t.refused))
	if turn == nil {
		t.events.queueFull.Add(1)
		return false
	}
	left := w.left(t, p.clock.now())
	if left <= 0 || p.life.Err() != nil {
		t.refused.leave(turn)
		t.events.queueTimeouts.Add(1)
		return false
	}
	w.pause = max(min(2*w.pause, lastPause), p.waits.refused)
	p.sleep(&t.refused, turn, min(w.pause, left))
	return true
}

// sleep waits until a place in a queue is woken, and reports false when the time is
// over before that.
func (p *Proxy) sleep(q *queue, turn chan struct{}, most time.Duration) bool {
	timer := time.NewTimer(most)
	defer timer.Stop()
	select {
	case <-turn:
		return true
	case <-timer.C:
	case <-p.life.Done():
	}
	q.leave(turn)
	return false
}

// room is how many may wait in one of the two queues: the limit is for both together.
func (t *target) room(q *queue) int {
	other := &t.queue
	if q == other {
		other = &t.refused
	}
	return t.spec.Limits.MaxQueue - int(other.waiting.Load())
}

// waiting counts the requests and TCP connections that wait.
func (s *service) waiting() int64 { return s.queue.waiting.Load() + s.refused.waiting.Load() }

// wakeAll lets everything that waits try again.
func (s *service) wakeAll() {
	s.queue.wake(math.MaxInt)
	s.refused.wake(math.MaxInt)
}

// queue holds requests that wait for an instance, in order.
type queue struct {
	waiting atomic.Int64
	mu      sync.Mutex
	list    []chan struct{}
}

// join adds a waiter; nil when there are too many.
func (q *queue) join(limit int) chan struct{} {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.list) >= limit {
		return nil
	}
	ch := make(chan struct{})
	q.list = append(q.list, ch)
	q.waiting.Store(int64(len(q.list)))
	return ch
}

// leave removes a waiter that gave up. One that was woken meanwhile passes its
// turn on, which would be lost else.
func (q *queue) leave(ch chan struct{}) {
	q.mu.Lock()
	defer q.mu.Unlock()
	k := slices.Index(q.list, ch)
	if k < 0 {
		q.wakeLocked(1)
		return
	}
	q.list = slices.Delete(q.list, k, k+1)
	q.waiting.Store(int64(len(q.list)))
}

// wake lets the first n waiters try again.
func (q *queue) wake(n int) {
	if q.waiting.Load() == 0 {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.wakeLocked(n)
}

func (q *queue) wakeLocked(n int) {
	n = min(n, len(q.list))
	for _, ch := range q.list[:n] {
		close(ch)
	}
	q.list = append(q.list[:0:0], q.list[n:]...)
	q.waiting.Store(int64(len(q.list)))
}
