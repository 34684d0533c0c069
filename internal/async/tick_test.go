package async_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

// Virtual time begins at a full second.
func TestTick(t *testing.T) {
	const ms = time.Millisecond
	for _, tt := range []struct{ begin, period, end time.Duration }{
		{0, 250 * ms, 250 * ms},
		{249 * ms, 250 * ms, 250 * ms},
		{800 * ms, 250 * ms, time.Second},
		{3 * ms, time.Second, time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			zero := time.Now()
			async.Sleep(t.Context(), tt.begin)
			if !async.Tick(t.Context(), tt.period) || time.Since(zero) != tt.end {
				t.Errorf("%+v: ended at %v", tt, time.Since(zero))
			}
		})
	}

	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), ms)
		defer cancel()
		if async.Tick(ctx, time.Second) {
			t.Error("ticked after the end of its context")
		}
	})
}
