package policy_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// A schedule that was edited is still in its period. The return from its earlier version must not undo later steps.
func TestActiveScheduleTakesOverAnEndedPeriod(t *testing.T) {
	for name, k := range map[string]struct {
		schedule              fsm.Schedule
		step                  *fsm.Policy
		cpu                   float64
		before, held, stepped int
	}{
		"a floor":   {fsm.Schedule{Floor: 6}, up(1, 2), 90, 2, 6, 8},
		"a ceiling": {fsm.Schedule{Ceiling: new(4)}, down(1, 1), 10, 8, 4, 3},
	} {
		k.schedule.Cron, k.schedule.Duration = "0 0 * * *", fsm.Duration(2*time.Hour)
		edited := &fsm.Policy{Group: "web", Name: "window", Type: fsm.PolicySchedule, Schedule: &k.schedule}
		b := fsm.Basis{MaxSize: 9, Desired: k.held, Policies: []*fsm.Policy{k.step, edited}}
		b.Memory.Last = fsm.Evaluation{To: k.held, EndedPeriod: fsm.EndedPeriod{Policy: edited.Name, Size: k.before}}

		at := time.Date(2026, 1, 5, 0, 30, 0, 0, time.UTC)
		sizeAfter := func(wait time.Duration, cpu float64) int {
			at = at.Add(wait)
			readings := []fsm.Reading{{Metric: "cpu", Value: cpu, Total: cpu * float64(b.Desired)}}
			o := fsm.Observation{At: at, Interval: fsm.Duration(interval), Serving: b.Desired, Readings: readings}
			b.Advance(new(policy.Decide(&b, &o)))
			return b.Desired
		}

		got := [...]int{sizeAfter(interval, 50), sizeAfter(interval, k.cpu), sizeAfter(interval, 50), sizeAfter(2*time.Hour, 50)}
		if want := [...]int{k.held, k.stepped, k.stepped, k.before}; got != want {
			t.Errorf("%s: the sizes are %v, want %v", name, got, want)
		}
	}
}
