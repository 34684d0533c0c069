//go:build race

package store_test

import (
	"runtime"
	"testing"
)

// Go 1.26 gives all timers of a synctest bubble one context of the race detector. If two threads receive from overdue
// tickers at once, as the stores of a test can, they corrupt it and the process crashes. The detector finds races on one
// thread too, because it compares the order of events.
func TestMain(m *testing.M) {
	runtime.GOMAXPROCS(1)
	m.Run()
}
