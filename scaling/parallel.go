package scaling

import (
	"sync"
	"time"
)

// inParallel calls work for 0 to n-1, at most limit at a time, and returns when all are done.
func inParallel(n, limit int, work func(k int)) {
	var wg sync.WaitGroup
	slots := make(chan struct{}, limit)
	for k := range n {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			work(k)
		})
	}
	wg.Wait()
}

// staggered calls work for 0 to n-1, and returns when all are done. Each call begins when the one before it has returned,
// or has run for headStart. So quick calls run in turn, and slow ones side by side.
func staggered(n int, headStart time.Duration, work func(k int)) {
	var wg sync.WaitGroup
	for k := range n {
		done := make(chan struct{})
		wg.Go(func() {
			defer close(done)
			work(k)
		})

		select {
		case <-done:
		case <-time.After(headStart):
		}
	}
	wg.Wait()
}
