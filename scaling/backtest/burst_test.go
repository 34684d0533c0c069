package backtest_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/backtest"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// The load of `paceline demo`: it doubles at once, in a group whose instances start within a second.
func TestFastStartsAbsorbAJump(t *testing.T) {
	m := backtest.DefaultModel()
	m.Capacity, m.Startup, m.MinSize, m.MaxSize = 10, 200*time.Millisecond, 2, 7
	load := must(backtest.NewLoad(monday, 10*time.Second, []float64{0, 30, 30, 30, 60, 60, 60, 60, 0, 0, 0}, backtest.Steps))
	ours := run(t, m, load, scalerOf(policy.DefaultSet("web", "requests", 10)...))
	knative := run(t, m, load, must(backtest.Peer("knative", backtest.PeerTarget)))
	t.Logf("%.1f %% violations, knative %.1f %%", 100*ours.Violations, 100*knative.Violations)
	if ours.Violations > knative.Violations {
		t.Error("knative has fewer violations")
	}
}

func TestFastStartsBeatKnativeOnRoughLoad(t *testing.T) {
	m, load := backtest.DefaultModel(), readTrace("aws_elb_nab").load(backtest.Steps)
	m.Startup, load.PerSecond = 2*time.Second, load.PerSecond[:43200]
	load = load.Scattered(1)
	ours, knative := run(t, m, load, defaultSet()), run(t, m, load, must(backtest.Peer("knative", backtest.PeerTarget)))
	if ours.InstanceHours > knative.InstanceHours || ours.Violations > knative.Violations {
		t.Errorf("%.0f hours and %.2f %% violations, knative %.0f and %.2f %%", ours.InstanceHours, 100*ours.Violations, knative.InstanceHours, 100*knative.Violations)
	}

	sticky := fsm.Basis{Policies: []*fsm.Policy{&target}}
	sticky.Memory.Last.SlowScaleIn = fsm.SlowForSessions
	if r := run(t, m, load, must(backtest.Policies(sticky, "requests"))); r.InstanceHours < 1.05*ours.InstanceHours {
		t.Errorf("with sessions %.0f hours, without %.0f", r.InstanceHours, ours.InstanceHours)
	}
}
