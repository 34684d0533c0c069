//go:build unix

package history_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/scaling/history"
	"github.com/pacelinehq/paceline/scaling/policy"
)

func cpuTime() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// TestThousandGroups records an hour of three noisy metrics, has an empty node fetch it, and logs what that costs.
func TestThousandGroups(t *testing.T) {
	tier.Require(t, tier.Nightly)
	inWorld(t, func(t *testing.T, w *world) {
		for k := range 999 {
			w.create(fmt.Sprint("group-", k))
		}
		for name := range w.State().Groups.All() {
			for _, p := range policy.DefaultSet(name, "requests", 100) {
				w.Must(fsm.PutPolicy{Policy: p})
			}
		}
		registry := prometheus.NewRegistry()
		w.registerer = registry
		a := w.start("a")
		var spent time.Duration
		for k := range 720 {
			w.Forget()
			w.Must(noisyRound(w.State(), 2+k/360))
			before := cpuTime()
			<-time.After(5 * time.Second)
			spent += cpuTime() - before
		}
		w.registerer = nil
		before := cpuTime()
		b := w.startIn("b", t.TempDir(), true)
		info, _ := os.Stat(filepath.Join(a.dir, "history.db"))
		t.Logf("%s of CPU a minute, a file of %d MB; fetching %d MB took %s of CPU", spent/60, info.Size()/1e6, w.fetched.Load()/1e6, cpuTime()-before)
		families, _ := registry.Gather()
		for _, m := range families[0].Metric {
			t.Logf("%s: %.0f bytes a group", m.Label[0].GetValue(), m.Gauge.GetValue()/1000)
		}
		for name, g := range w.State().Groups.All() {
			want, _ := a.Series(t.Context(), g, history.Query{Step: fine})
			if got, err := b.Series(t.Context(), g, history.Query{Step: fine}); err != nil || got.Len() != 360 || !reflect.DeepEqual(got, want) {
				t.Fatalf("group %s differs: %v", name, err)
			}
		}
	})
}

func noisyRound(s *fsm.State, size int) fsm.RecordRound {
	round := fsm.RecordRound{Term: fsmtest.Term, Revision: s.Revision()}
	for name, g := range s.Groups.All() {
		o := fsm.Observation{At: time.Now(), Interval: fsm.Duration(5 * time.Second), Serving: size}
		for _, metric := range []string{"cpu", "memory", "requests"} {
			total := policy.Round(100 + 50*rand.Float64())
			o.Readings = append(o.Readings, fsm.Reading{Metric: metric, Total: total, Value: total / 2})
		}
		round.Add(name, &fsm.Evaluation{Observation: o, From: g.Desired, To: size}, "")
	}
	return round
}
