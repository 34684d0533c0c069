package eventually_test

import (
	"fmt"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/eventually"
)

// failureRecorder notes a failure, and ends only its goroutine.
type failureRecorder struct {
	testing.TB
	failure string
}

func (r *failureRecorder) Fatalf(format string, args ...any) {
	r.failure = fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func TestWaitsUntilTheDeadline(t *testing.T) {
	for effectAfter, wantFailure := range map[time.Duration]string{
		0:                                 "",
		eventually.Deadline - time.Second: "",
		eventually.Deadline + time.Second: "not within 2m0s: the effect: the condition is still false",
	} {
		synctest.Test(t, func(t *testing.T) {
			test := &failureRecorder{TB: t}
			start := time.Now()
			hasHappened := func() bool { return time.Since(start) >= effectAfter }

			ended := make(chan struct{})
			go func() {
				defer close(ended)
				eventually.True(test, "the effect", hasHappened)
			}()
			<-ended

			if test.failure != wantFailure {
				t.Errorf("with an effect after %s, the failure is %q, want %q", effectAfter, test.failure, wantFailure)
			}
			if test.failure == "" && !hasHappened() {
				t.Errorf("it returned before an effect after %s", effectAfter)
			}
		})
	}
}
