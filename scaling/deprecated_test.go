package scaling_test

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling"
)

func TestDeprecatedDecide(t *testing.T) {
	now := time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)
	window := func(age time.Duration, value float64) map[string]*fsm.Window {
		return map[string]*fsm.Window{"cpu": {Samples: []fsm.Sample{{At: now.Add(-age), Value: value}}}}
	}

	for _, tc := range []struct {
		name    string
		change  func(*scaling.Inputs)
		to      int
		verdict fsm.Verdict // of policy busy
	}{
		{"second breach", func(*scaling.Inputs) {}, 5, fsm.VerdictWon},
		{"first breach", func(in *scaling.Inputs) { in.Windows = window(5*time.Second, 50) }, 3, fsm.VerdictPending},
		{"no window", func(in *scaling.Inputs) { in.Windows = nil }, 3, fsm.VerdictPending},
		{"gap", func(in *scaling.Inputs) { in.Windows = window(10*time.Second, 90) }, 3, fsm.VerdictPending},
		{"gap within MaxGap", func(in *scaling.Inputs) {
			in.Windows = window(10*time.Second, 90)
			in.MaxGap = time.Minute
		}, 5, fsm.VerdictWon},
		{"not finite", func(in *scaling.Inputs) { in.Metrics["cpu"] = math.NaN() }, 3, fsm.VerdictNoData},
		{"cooldown", func(in *scaling.Inputs) { in.Policies[1].LastTriggeredAt = now.Add(-time.Second) }, 3, fsm.VerdictCooldown},
		{"maxSize", func(in *scaling.Inputs) { in.Group.MaxSize = 4 }, 4, fsm.VerdictWon},
		{"deleting", func(in *scaling.Inputs) { in.Group.Deleting = true }, 3, fsm.VerdictWon},
		{"idle", func(in *scaling.Inputs) { in.Metrics["cpu"] = 5 }, 2, fsm.VerdictNotBreached},
	} {
		in := scaling.Inputs{
			Group: &fsm.Group{Name: "web", MinSize: 1, MaxSize: 9, Desired: 3},
			Policies: []*fsm.Policy{
				{Name: "idle", Metric: "cpu", Operator: fsm.Less, Threshold: 20, Direction: fsm.Down, Adjustment: 1},
				{Name: "busy", Metric: "cpu", Operator: fsm.Greater, Threshold: 70, Direction: fsm.Up, Adjustment: 2,
					EvaluationPeriods: 2, Cooldown: fsm.Duration(time.Minute)},
			},
			Windows: window(5*time.Second, 90), Metrics: map[string]float64{"cpu": 90}, Now: now,
		}
		tc.change(&in)

		d := scaling.Decide(in)
		if d.From != 3 || d.To != tc.to || len(d.Proposals) != 2 || d.Proposals[0].Verdict != tc.verdict || d.Reason == "" {
			t.Errorf("%s: want size %d and verdict %s, got %+v", tc.name, tc.to, tc.verdict, d)
		}
	}
}

func TestDeprecatedBuiltinMetrics(t *testing.T) {
	want := []string{"cpu", "memory", "requests", "inflight", "responseTime"}
	if got := scaling.BuiltinMetrics(); !slices.Equal(got[:len(want)], want) {
		t.Errorf("got %v, want it to begin with %v", got, want)
	}
}
