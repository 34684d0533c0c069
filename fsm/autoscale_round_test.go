package fsm_test

import (
	"encoding/json"
	"errors"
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

// fullEvaluation has a value in every field of level 9.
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

// newestEvaluation has a value in every field.
func newestEvaluation() *fsm.Evaluation {
	e := fullEvaluation()
	e.Completed, e.TimedOut, e.RollingOut, e.Rules = 480, 12.5, true, 5
	e.SlowScaleIn, e.Burst, e.RegretWindow = fsm.SlowForSessions, fsm.Burst{Requests: 900, Waiting: 40}, fsm.Duration(2*time.Minute)
	e.Readings[0].Warning, e.Readings[0].Repeated = "a store is down", true
	e.Connected, e.Readings[0].Shared, e.Readings[0].Saturated, e.Readings[0].Every = true, true, true, fsm.Duration(time.Minute)
	e.Findings[0].Growth = fsm.Growth{
		Fixed: 1, Measured: true, Reachable: true, AtCeiling: true, Waiting: true, Failures: 2, RetryAt: 3,
		Latest: fsm.GrowthPoint{At: 4, Since: 5, Serving: 6, Mean: 7, Requests: 8, Total: 19},
		Before: fsm.GrowthPoint{At: 9, Since: 10, Serving: 11, Mean: 12, Requests: 13, Total: 20},
		Base:   fsm.GrowthPoint{At: 14, Since: 15, Serving: 16, Mean: 17, Requests: 18, Total: 21},
		First:  fsm.GrowthPoint{At: 22, Since: 23, Serving: 24, Mean: 25, Requests: 26, Total: 27},
		Heap:   28, HeapAt: 29,
	}
	e.Starting, e.Readings[0].Newest, e.Readings[0].Others = 3, 0.5, 0.125
	e.Shards, e.ShardLimit = fsm.RoutedShards{Keyspace: "rooms", Count: 64, Busiest: 7, Share: 0.75, FrozenOwners: 2}, fsm.LimitHotShard
	e.Sticky, e.Idle, e.DeliveryTimeouts, e.EndedPeriod = true, 4, true, fsm.EndedPeriod{Policy: "night", Size: 5}
	e.Limited = 58.5
	e.Hash, e.NoneCompleted, e.Usual = "header:Tenant", true, fsm.Pace{Requests: 14, Seconds: 0.023, SlowedAt: 2}
	e.Capacity = fsm.LearnedCapacity{Requests: 30, At: 1, DoublesAfter: fsm.Duration(time.Hour)}
	e.Overload = fsm.Overload{
		State: fsm.OverloadTrial, Since: 2, LastAt: 3, BaseSize: 4, BaseThroughput: 5, Floor: 6, TrialSize: 7, TrialAt: 8,
		Before: fsm.Throughput{Serving: 9, Rate: 10, Seconds: 11}, After: fsm.Throughput{Serving: 12, Rate: 13, Seconds: 14},
		Failures: 15, RetryAt: 16, PerInstance: 17, Proportional: true, Distorted: true, InFlight: 18, GainSince: 19,
	}
	return e
}

func TestRoundKeepsEveryField(t *testing.T) {
	want := newestEvaluation()
	for _, part := range []any{*want, want.Observation, want.Readings[0], want.Forecasts[0], want.Findings[0], want.Clamps[0], want.Burst, want.Shards, want.Usual, want.Overload, want.Findings[0].Growth, want.Findings[0].Growth.Base} {
		for field, v := range reflect.ValueOf(part).Fields() {
			if v.IsZero() {
				t.Errorf("newestEvaluation leaves %T.%s out", part, field.Name)
			}
		}
	}
	m := fsm.NewMachine()
	apply(t, m, goldenLog(t))
	if got, _ := m.State().Memories.Get("idle"); !reflect.DeepEqual(&got.Last, fullEvaluation()) {
		t.Errorf("got  %+v\nwant %+v", got.Last, fullEvaluation())
	}

	round := fsm.RecordRound{Term: 1, Revision: 1 << 20}
	round.Add("idle", want, "a burst")
	must(t, errors.Join(applyNext(t, m, fsm.SetDesired{Group: "idle", To: want.From}, round).Errs...))

	var got *fsm.Record
	for _, d := range m.State().Decisions.Prefix("idle/") {
		got = d.Record
	}
	if got == nil || !reflect.DeepEqual(&got.Evaluation, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
}

func TestDamagedRoundDoesNotPanic(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		round := fsm.RecordRound{Term: 1}
		round.Add("web", newestEvaluation(), "")
		round.Numbers[rapid.IntRange(0, len(round.Numbers)-1).Draw(r, "place")] = rapid.SampledFrom([]float64{-1, 0, 3, 40, 1e18}).Draw(r, "value")
		round.Numbers = round.Numbers[:rapid.IntRange(0, len(round.Numbers)).Draw(r, "length")]
		m := fsm.NewMachine()
		if _, err := m.Apply([]fsm.LogEntry{entryOf(t, 1, round)}); err != nil || m.State().Quarantine.Len() > 0 {
			r.Fatalf("it has panicked, or: %v", err)
		}
	})
}
