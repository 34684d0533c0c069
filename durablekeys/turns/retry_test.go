package turns_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// These tests are about the times that a task and its reply can ask for.

func TestThreeMinutesWithoutItsProviderCostNoTask(t *testing.T) {
	tier.Require(t, tier.CI)
	keys := numbers(tier.Pick(5, 5, 100))
	outages := map[string]func(context.Context) error{
		"refuses": func(context.Context) error { return fsm.Errorf(durablekeys.BadReply, "", "", "refused") },
		"hangs": func(ctx context.Context) error {
			async.Sleep(ctx, durablekeys.DefaultTaskTimeout)
			return fsm.Errorf(durablekeys.TimedOut, "", "", "no reply")
		},
	}
	for name, fail := range outages {
		for _, concurrency := range []int{0, 64} {
			t.Run(fmt.Sprint(name, ", concurrency ", concurrency), func(t *testing.T) {
				withKind(t, durablekeys.KindTask, func(_ *testing.T, w *trial) {
					w.setTaskConcurrency(concurrency)
					end := time.Now().Add(3 * time.Minute)
					w.beforeRuns(func(ctx context.Context, run turn) error {
						if isTask(run) && time.Now().Before(end) {
							return fail(ctx)
						}
						return nil
					})

					w.schedule(0, keys...)
					pass(7 * time.Minute)
					for _, key := range keys {
						w.wantDone(key)
					}
				})
			})
		}
	}
}

func TestADelayedTaskIsNeitherEarlyNorLateNorDemand(t *testing.T) {
	withKind(t, durablekeys.KindTask, func(t *testing.T, w *trial) {
		w.takes(func(turn) time.Duration { return 0 })
		due := w.schedule(2*time.Minute, numbers(10)...)
		w.kill(w.leader("0"))

		pass(time.Until(due) - time.Second)
		if r := w.reportOf(w.kind); r.Jobs+r.Demand > 0 || r.Delay > 0 || r.Delivered > 0 {
			t.Errorf("before their time, the report is %+v", r)
		}
		pass(2 * time.Second)
		w.wantWithin(time.Second, due, numbers(10)...)
	})
}

func TestATaskKeepsItsLongestPause(t *testing.T) {
	withWorld(t, func(_ *testing.T, w *world) {
		w.post("a", start(1, `{"attempts": 30, "maxPause": 2, "body": {"reply": {"status": 500}}}`))
		pass(28 * time.Second)
		w.wantResults("a")
		pass(32 * time.Second)
		w.wantResults("a", "its last attempt has failed: status 500")
	})
}

func TestALaterTryUsesAnAttempt(t *testing.T) {
	withWorld(t, func(_ *testing.T, w *world) {
		w.post("a", start(1, `{"attempts": 2, "body": {"reply": {"retryAfter": 100, "error": "rate limited"}}}`))
		pass(99 * time.Second)
		w.wantTaskRuns("a", 1)
		pass(12 * time.Second)
		w.wantResults("a", "its last attempt has failed: rate limited")
	})
}
