// Package eventually is how a test waits for an effect: it polls a check until the check passes.
//
// There is one long deadline, and no test chooses its own. A passing test never waits for the
// deadline, and a tighter one would only fail on a busy machine. Inside a testing/synctest
// bubble, the waiting is in virtual time.
package eventually

import (
	"errors"
	"testing"
	"time"
)

// Deadline is how long a check may keep failing.
const Deadline = 2 * time.Minute

// The pause between two checks grows, so that a quick effect is seen at once and a slow one costs little CPU time.
const (
	firstPause   = time.Millisecond
	longestPause = 100 * time.Millisecond
)

// Succeeds polls check until it returns nil. At the [Deadline], it ends the test with the check's last error.
func Succeeds(tb testing.TB, what string, check func() error) {
	tb.Helper()
	end := time.Now().Add(Deadline)
	for pause := firstPause; ; pause = min(2*pause, longestPause) {
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(end) {
			tb.Fatalf("not within %s: %s: %v", Deadline, what, err)
		}
		<-time.After(pause)
	}
}

// True is [Succeeds] for a condition that has no error to report.
func True(tb testing.TB, what string, holds func() bool) {
	tb.Helper()
	Succeeds(tb, what, func() error {
		if !holds() {
			return errors.New("the condition is still false")
		}
		return nil
	})
}
