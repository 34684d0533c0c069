package peer

import (
	"sync"
	"sync/atomic"
)

// maxIdleWorkers is how many goroutines of a stream wait for its next calls.
const maxIdleWorkers = 32

// workers runs the calls of one stream, each at once. It reuses goroutines, because a new one has to grow its stack
// several times during a call.
type workers struct {
	stop <-chan struct{}
	next chan func()
	idle atomic.Int32
	wg   sync.WaitGroup
}

// newWorkers returns workers that end when stop is closed and their calls have returned.
func newWorkers(stop <-chan struct{}) *workers {
	return &workers{stop: stop, next: make(chan func())}
}

// run starts a call, and never waits.
func (w *workers) run(call func()) {
	select {
	case w.next <- call:
	default:
		w.wg.Go(func() { w.work(call) })
	}
}

func (w *workers) work(call func()) {
	for call != nil {
		call()
		call = w.await()
	}
}

// await returns the next call; nil if the worker is to end.
func (w *workers) await() func() {
	defer w.idle.Add(-1)
	if w.idle.Add(1) > maxIdleWorkers {
		return nil
	}

	select {
	case call := <-w.next:
		return call
	case <-w.stop:
		return nil
	}
}
