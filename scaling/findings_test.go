package scaling_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling"
	"github.com/pacelinehq/paceline/scaling/canary"
)

// failingMeters are proxies at which the new version of web has failed three requests each, and the old one none of nine.
type failingMeters []fsm.Comparison

func (failingMeters) Tallies(context.Context, func(string, map[string]*canary.Tally)) {}

func (m failingMeters) Readings(_ context.Context, take func(map[string]*canary.Reading)) {
	for _, c := range m {
		meter := canary.NewMeter(c)
		meter.Reroute(0, 1, 3)
		for range 3 {
			meter.Record(canary.Attempt{IsNew: true, Status: 500})
		}
		for range 9 {
			meter.Record(canary.Attempt{Status: 200})
		}
		take(map[string]*canary.Reading{"web": meter.Read(time.Second)})
	}
	take(nil) // a node without a proxy
}

func TestFindingsSumTheProxiesOfOneComparison(t *testing.T) {
	for behind, want := range []canary.Harm{canary.HarmProven, canary.HarmProven, canary.HarmProven, canary.HarmLikely} {
		synctest.Test(t, func(t *testing.T) {
			c := fsmtest.New()
			c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
			c.Group("web", &fsm.Service{})
			c.BeginRollout("web")
			s := c.State()

			m := slices.Repeat(failingMeters{s.Comparison("web")}, 5)
			for k := range behind {
				m[k].Since = time.Time{}
			}
			r := scaling.NewReconciler(scaling.ReconcilerConfig{Proxies: m}, c, nil)
			stop := loops(t, r.GatherFindings)
			defer stop()
			elapse(2500 * time.Millisecond)

			if got := r.CurrentFindings(s)["web"]; got.Harm != want || got.New.Errors != uint64(3*(5-behind)) {
				t.Errorf("with %d proxies behind: %+v", behind, got)
			}

			c.BeginRollout("web")
			if got := r.CurrentFindings(c.State()); len(got) != 0 {
				t.Errorf("a newer rollout is judged by %+v", got)
			}
		})
	}
}

// idleMeters are a number of proxies that respond, and have had no request.
type idleMeters int

func (idleMeters) Tallies(context.Context, func(string, map[string]*canary.Tally)) {}

func (m idleMeters) Readings(_ context.Context, take func(map[string]*canary.Reading)) {
	for range m {
		take(nil)
	}
}

func TestFindingsAreInDoubtWhileANodeIsSilent(t *testing.T) {
	for silent := range 2 {
		synctest.Test(t, func(t *testing.T) {
			c := fsmtest.New()
			c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel}, node("n8", "a", 1), node("n9", "a", 1))
			c.Group("web", &fsm.Service{})
			c.BeginRollout("web")

			r := scaling.NewReconciler(scaling.ReconcilerConfig{Proxies: idleMeters(c.State().Nodes.Len() - silent)}, c, nil)
			stop := loops(t, r.GatherFindings)
			defer stop()
			elapse(2500 * time.Millisecond)

			if got, ok := r.CurrentFindings(c.State())["web"]; !ok || got.Doubtful != (silent > 0) {
				t.Errorf("with %d silent nodes: %+v", silent, got)
			}
		})
	}
}
