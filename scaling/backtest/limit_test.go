package backtest_test

import (
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/backtest"
)

// runInflight plays a change, after 10 minutes, to a group that a queue takes to its limit in one step.
func runInflight(t *testing.T, change backtest.Change) backtest.Result {
	t.Helper()
	m, load := steady(700, 40*time.Minute)
	m.Startup, change.At = 2*time.Second, 10*time.Minute
	return runWith(t, m, load, scalerOf(fsm.Policy{Name: "load", Type: fsm.PolicyTarget, Metric: "inflight", Target: 10}), change)
}

func TestSlowDatabaseDoesNotHoldAGroupAtItsLimit(t *testing.T) {
	r := runInflight(t, backtest.Change{MaxThroughput: new(300.0)})

	base := between(r, 9*time.Minute, day)[0].Supply
	if later := supplies(between(r, 12*time.Minute, day)); slices.Min(later) < base || slices.Max(later) > 2*(base+1) {
		t.Errorf("from %v instances to between %v and %v", base, slices.Min(later), slices.Max(later))
	}
}

// The first evaluation of an overload still counts responses from before it, so the growth looks useless.
func TestUsefulGrowthToTheLimitReturns(t *testing.T) {
	m, load := steady(700, 20*time.Minute)
	m.Startup = 2 * time.Second
	scaler := scalerOf(fsm.Policy{Name: "load", Type: fsm.PolicyTarget, Metric: "inflight", Target: 1})
	m.MaxSize, m.ServiceTime = 40, 10*time.Millisecond
	r := runWith(t, m, load, scaler, backtest.Change{At: 10*time.Minute + 3*time.Second, TrueShare: new(0.1)})

	if later := supplies(between(r, 13*time.Minute, day)); slices.Min(later) < 40 {
		t.Errorf("down to %v instances, though each of 40 adds throughput", slices.Min(later))
	}
}
