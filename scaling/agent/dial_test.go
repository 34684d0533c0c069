package agent_test

import (
	"context"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/scaling/agent"
)

// TestLateChecksConnect lets a check time out, and asks 5 s later whether a late check has passed.
func TestLateChecksConnect(t *testing.T) {
	for name, test := range map[string]struct {
		// The first attempts are dropped. The others end with err after a round trip.
		dropped   int64
		roundTrip time.Duration
		err       error

		attempts  int64
		isExcused bool
	}{
		"the accept queue has a place":    {attempts: 1, isExcused: true},
		"the accept queue is mostly full": {dropped: 30, attempts: 31, isExcused: true},
		"the accept queue stays full":     {dropped: 1000, attempts: 41},
		"the instance is far away":        {roundTrip: 300 * time.Millisecond, attempts: 41, isExcused: true},
		"the port is closed":              {err: syscall.ECONNREFUSED, attempts: 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var attempts atomic.Int64
				dial := func(ctx context.Context) (net.Conn, error) {
					var response <-chan time.Time
					if attempts.Add(1) > test.dropped {
						response = time.After(test.roundTrip)
					}

					select {
					case <-response:
						return nil, test.err
					case <-ctx.Done():
						return nil, ctx.Err()
					}
				}
				explainsTimeout := agent.NewOverload(func(ctx context.Context) (int, error) {
					_, err := agent.RedialIfLate(ctx, dial)
					return 0, err
				}, agent.Activity{InUse: true})

				explainsTimeout(t.Context(), time.Now())
				<-time.After(5 * time.Second)

				if got := attempts.Load(); got != test.attempts {
					t.Errorf("%d attempts, want %d", got, test.attempts)
				}
				if got := explainsTimeout(t.Context(), time.Now()); got != test.isExcused {
					t.Errorf("excused: %t, want %t", got, test.isExcused)
				}
			})
		})
	}
}
