package fsm_test

import (
	"encoding/json"
	"reflect"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/pacelinehq/paceline/fsm"
)

// packRound packs a script's list of evaluations as a leader of term 1 would that sees the state before the entry.
func (s *script) packRound(t *testing.T, body string) string {
	var list []struct {
		fsm.Evaluation
		Group string
	}
	must(t, json.Unmarshal([]byte(body), &list))
	round := fsm.RecordRound{Term: 1, Revision: s.m.State().Revision()}
	for _, e := range list {
		e.At, e.Interval = s.m.State().Time(), fsm.Duration(time.Second)
		round.Add(e.Group, &e.Evaluation, "")
	}
	return string(marshal(t, round))
}

// fullEvaluation has a value in every field.
func fullEvaluation() *fsm.Evaluation {
	return &fsm.Evaluation{
		Observation: fsm.Observation{
			At: start, Interval: fsm.Duration(5 * time.Second), Serving: 1, Weight: 1.5, Startup: fsm.Duration(1200 * time.Millisecond), CatchingUp: true,
			Readings:  []fsm.Reading{{Metric: "requests", Value: 0.25, Total: 512.3, Partial: true, Problem: "late"}, {Metric: "cpu"}},
			Forecasts: []fsm.Forecast{{Policy: "load", Load: 790}},
		},
		Findings: []fsm.Finding{{Policy: "load", Verdict: fsm.VerdictWon, Size: 7, Breaches: 2, Load: 600, Carry: [2]float64{0.8, -3}, Since: start.Unix()}},
		From:     1, Need: 7, To: 2, ShrinkWindow: fsm.Duration(time.Minute), Blind: true, Winner: "load", Clamps: []fsm.Clamp{{Limit: "maxSize", From: 7, To: 2}},
	}
}

func TestRoundKeepsEveryField(t *testing.T) {
	want := fullEvaluation()
	for _, part := range []any{*want, want.Observation, want.Readings[0], want.Forecasts[0], want.Findings[0], want.Clamps[0]} {
		for field, v := range reflect.ValueOf(part).Fields() {
			if v.IsZero() {
				t.Errorf("fullEvaluation leaves %T.%s out", part, field.Name)
			}
		}
	}
	m := fsm.NewMachine()
	apply(t, m, goldenLog(t))
	if got, _ := m.State().Memories.Get("idle"); !reflect.DeepEqual(&got.Last, want) {
		t.Errorf("got  %+v\nwant %+v", got.Last, want)
	}
}

func TestDamagedRoundDoesNotPanic(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		round := fsm.RecordRound{Term: 1}
		round.Add("web", fullEvaluation(), "")
		round.Numbers[rapid.IntRange(0, len(round.Numbers)-1).Draw(r, "place")] = rapid.SampledFrom([]float64{-1, 0, 3, 40, 1e18}).Draw(r, "value")
		round.Numbers = round.Numbers[:rapid.IntRange(0, len(round.Numbers)).Draw(r, "length")]
		m := fsm.NewMachine()
		if _, err := m.Apply([]fsm.LogEntry{entryOf(t, 1, round)}); err != nil || m.State().Quarantine.Len() > 0 {
			r.Fatalf("it has panicked, or: %v", err)
		}
	})
}
