package keymetrics_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/keymetrics"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/internal/elapsed"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// stoppedCluster has a clock that does not move.
type stoppedCluster struct{ *fsmtest.Cluster }

func (stoppedCluster) Now() time.Time { return time.Unix(1_800_000_000, 0) }

// repairer fails all repairs but the first.
type repairer struct{ durablekeys.Repairer }

func (repairer) Repair(_ context.Context, _ *fsm.Keyspace, repairs []durablekeys.Repair) []durablekeys.Repaired {
	results := make([]durablekeys.Repaired, len(repairs))
	for n := 1; n < len(results); n++ {
		results[n].Err = errors.New("no")
	}
	return results
}

// wantSeries checks all series. A histogram has the value of its sum.
func wantSeries(t *testing.T, m *keymetrics.Metrics, want map[string]float64) {
	t.Helper()
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(m)
	families, err := registry.Gather()

	got := map[string]float64{}
	for _, family := range families {
		for _, series := range family.Metric {
			name := family.GetName()
			for _, label := range series.Label {
				name = fmt.Sprint(name, " ", label.GetValue())
			}
			got[name] = series.GetGauge().GetValue() + series.GetCounter().GetValue() + series.GetHistogram().GetSampleSum()
		}
	}
	if err != nil || !maps.Equal(got, want) {
		t.Errorf("got %v, want %v: %v", got, want, err)
	}
}

func TestTheDiagnosisGetsTheWaitsForEachAskedGroup(t *testing.T) {
	c := stoppedCluster{fsmtest.New()}
	c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	c.Group("accounts", nil)

	m := keymetrics.New(c, nil)
	m.ObserveTurn(&turns.Outcome{Group: "shop", Kind: "request", InReads: 1, Waits: map[string]time.Duration{"accounts": time.Second}})
	for _, asked := range []string{"accounts", "accounts", "mistyped"} {
		m.ObserveTurn(&turns.Outcome{Group: "shop", Kind: "request", InReads: 1, Result: "failed", Unanswered: asked})
	}

	var got string
	m.TakePhases(func(group, _, phase string, successes elapsed.Times, failures uint64) {
		if strings.HasPrefix(phase, durablekeys.AskingStage) {
			got += fmt.Sprintln(group, phase, successes.Typical().Round(time.Second), failures)
		}
	})
	if got != "shop asking:accounts 1s 2\n" {
		t.Errorf("got %q", got)
	}
}

func TestSeriesFollowAGroupsData(t *testing.T) {
	c := stoppedCluster{fsmtest.New()}
	c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel}, fsm.OnSessions(affinity.RotateSessionKeys{ID: 1, Secret: make([]byte, 16)}))
	c.Template()
	service := &fsm.Service{RouteByShard: &fsm.ShardRoute{Key: "path:1", Durable: true}}
	c.Must(fsm.ApplyDescriptions{
		Groups:    []fsm.PutGroup{{Group: fsm.Group{Name: "bank", Template: "web", MaxSize: 1, Service: service}}},
		Keyspaces: []fsm.PutKeyspace{{Keyspace: fsm.Keyspace{Name: "bank", Shards: 4}}, {Keyspace: fsm.Keyspace{Name: "bank-data", Shards: 4}}},
	})

	var backlog durablekeys.ErasureBacklog
	m := keymetrics.New(c, func() durablekeys.ErasureBacklog { return backlog })
	wantSeries(t, m, map[string]float64{
		"paceline_repairs_total bank ok": 0, "paceline_repairs_total bank failed": 0, "paceline_erasure_backlog_seconds": 0,
	})

	data, _ := c.State().DurableData("bank")
	m.CountRepairs(repairer{}).Repair(t.Context(), data, make([]durablekeys.Repair, 3))
	m.ObserveTurn(&turns.Outcome{Group: "bank", Key: "anna", Kind: "request", Result: "committed", InQueue: time.Second, InProgram: 2 * time.Second, InCommit: 3 * time.Second})
	m.ObserveTurn(&turns.Outcome{Group: "bank", Key: "anna", Kind: "task", InProgram: 4 * time.Second})
	listed := []turns.IndexRead{{Index: "a", Kind: "page", Took: time.Second}, {Index: "b", Kind: "page", Took: time.Second}, {Index: "a", Kind: "sum", Took: 7 * time.Second, HasFailed: true}}
	m.ObserveTurn(&turns.Outcome{Group: "bank", Key: "anna", Kind: "request", Result: "failed", OnlyReads: true, Listed: listed})
	m.ObserveTurn(&turns.Outcome{Group: "bank", Key: "anna", Kind: "request", Result: "read", OnlyReads: true, InQueue: 1, InProgram: 5 * time.Second, InCommit: 1})
	m.ObserveTurn(&turns.Outcome{Group: "bank", Key: "anna", Kind: "request", Result: "failed", InQueue: 30 * time.Second, InCommit: 1}) // the queue has refused it
	m.ObserveTurn(&turns.Outcome{Group: "bank", Key: "anna", Kind: "request", Result: "failed", InProgram: time.Second, InCommit: 1})
	backlog = durablekeys.ErasureBacklog{Since: c.Now().Add(-time.Hour)}
	wantSeries(t, m, map[string]float64{
		"paceline_turns_phase_seconds bank request queue": 31, "paceline_turns_phase_seconds bank request program": 8,
		"paceline_turns_phase_seconds bank request commit": 3, "paceline_turns_phase_seconds bank task program": 4, "paceline_turns_phase_seconds bank task queue": 0,
		"paceline_index_read_seconds bank page ok": 2, "paceline_index_read_seconds bank sum failed": 7,
		"paceline_repairs_total bank ok": 1, "paceline_repairs_total bank failed": 2, "paceline_erasure_backlog_seconds": 3600,
	})

	withBank := c.State()
	c.Replace(fsmtest.New().State())
	wantSeries(t, m, map[string]float64{"paceline_erasure_backlog_seconds": 3600})

	// A later group of the same name begins at 0.
	c.Replace(withBank)
	m.ObserveTurn(&turns.Outcome{Group: "bank", Kind: "task", InProgram: time.Second})
	wantSeries(t, m, map[string]float64{
		"paceline_turns_phase_seconds bank task program": 1, "paceline_turns_phase_seconds bank task queue": 0,
		"paceline_repairs_total bank ok": 0, "paceline_repairs_total bank failed": 0, "paceline_erasure_backlog_seconds": 3600,
	})
}

var committed = turns.Outcome{Group: "bank", Kind: "request", Result: "committed", InQueue: time.Microsecond, InProgram: time.Millisecond, InCommit: time.Millisecond}

func TestObservingATurnAllocatesNothing(t *testing.T) {
	m := keymetrics.New(nil, nil)
	got := testing.AllocsPerRun(100, func() {
		o := committed
		m.ObserveTurn(&o)
	})
	if got > 0 {
		t.Errorf("%.0f allocations", got)
	}
}

func BenchmarkObserveTurn(b *testing.B) {
	m := keymetrics.New(nil, nil)
	for b.Loop() {
		m.ObserveTurn(&committed)
	}
}
