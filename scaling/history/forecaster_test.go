package history_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling/history"
)

const horizon = 65 * time.Second

func ahead() *fsm.Policy {
	return &fsm.Policy{Group: "web", Name: "ahead", Type: fsm.PolicyPredictive, Metric: "requests", Target: 100}
}

// waves is three days of load that is high in the first half of each hour.
func waves(scale int) string {
	var csv strings.Builder
	csv.WriteString("t_seconds,requests\n")
	for k := range 3 * 1440 {
		fmt.Fprintf(&csv, "%d,%d\n", 60*k, scale*(1000-900*(k/30%2)+k%7))
	}
	return csv.String()
}

// lead returns what a node's forecaster says about group web.
func (w *world) lead(m *member) func(*fsm.Policy) ([]fsm.Forecast, bool) {
	f := history.NewForecaster(m.Store)
	w.background(func(ctx context.Context) { _ = f.Run(ctx, 1) })
	return func(p *fsm.Policy) ([]fsm.Forecast, bool) { return f.Forecast([]*fsm.Policy{p}, time.Now(), horizon) }
}

func TestSameBoundsOnEveryLeader(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		a, b := w.start("a"), w.startIn("b", t.TempDir(), true)
		first := w.lead(a)
		first(ahead())
		<-time.After(time.Second)
		b.old.Store(true) // misses the imports
		for _, scale := range []int{5, 1} {
			w.mustImport(a, waves(scale))
			<-time.After(time.Second)
		}
		for k := range 30 {
			w.evaluate(2, load(float64(1000+k)))
			got, complete := first(ahead())
			if k%12 > 0 && k%12 < 11 {
				continue
			}
			want, ok := a.Forecast(t.Context(), ahead(), time.Now(), horizon)
			if !ok || !complete || len(got) != 1 || got[0].Load != want || want < 900 || want > 2500 {
				t.Fatalf("round %d: the leader expects %v, a new model %v", k, got, want)
			}
		}
		second := w.lead(b)
		second(ahead())
		<-time.After(time.Second)
		want, _ := first(ahead())
		if got, complete := second(ahead()); !complete || !slices.Equal(got, want) {
			t.Errorf("a leader that had gaps expects %v, want %v", got, want)
		}
	})
}

func TestCatchingUpEnds(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		a := w.start("a")
		w.mustImport(a, waves(1))
		a.slow.Store(true)
		ask, shadow := w.lead(w.start("b")), ahead()
		shadow.Mode = fsm.ModeShadow
		for _, want := range []bool{false, false, true} {
			_, complete := ask(ahead())
			if _, unconcerned := ask(shadow); complete != want || !unconcerned {
				t.Errorf("at %s: complete %v, in shadow %v", time.Now(), complete, unconcerned)
			}
			<-time.After(30 * time.Second)
		}
	})
}

func TestModelOutlastsALongInterval(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		const interval = 12 * time.Minute
		f := history.NewForecaster(w.startIn("a", t.TempDir(), true).Store)
		w.background(func(ctx context.Context) { _ = f.Run(ctx, 1) })
		for _, want := range []bool{false, true, true} {
			if _, complete := f.Forecast([]*fsm.Policy{ahead()}, time.Now(), time.Minute+interval); complete != want {
				t.Errorf("at %s: complete %v", time.Now(), complete)
			}
			<-time.After(interval)
		}
	})
}

func TestForecastsLeaveOutTheFixedPart(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		a := w.start("a")
		var csv strings.Builder
		csv.WriteString("t_seconds,cpu,mean(cpu)\n")
		for k := range 3 * 1440 { // ten instances of 60, and a load of 200 in the first half of each hour
			total := 800 - 200*(k/30%2)
			fmt.Fprintf(&csv, "%d,%d,%d\n", 60*k, total, total/10)
		}
		w.mustImport(a, csv.String())
		<-time.After(time.Second)

		p := ahead()
		p.Metric = "cpu"
		whole, _ := a.Forecast(t.Context(), p, time.Now(), horizon)

		e := fsm.Evaluation{From: w.web().Desired, To: w.web().Desired, Findings: []fsm.Finding{{Policy: p.Name, Growth: fsm.Growth{Fixed: 60}}}}
		round := fsm.RecordRound{Term: fsmtest.Term, Revision: w.State().Revision()}
		round.Add("web", &e, "")
		w.Must(round)
		share, _ := a.Forecast(t.Context(), p, time.Now(), horizon)
		if whole < 750 || share < 150 || share > 300 {
			t.Errorf("it expects %v, and %v without the fixed part", whole, share)
		}
	})
}
