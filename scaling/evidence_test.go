package scaling_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling"
	"github.com/pacelinehq/paceline/scaling/canary"
)

// trial is a canary step under a real reconciler. It plays the proxies: those of n1 and of edge, a node
// without instances, give each side a request in every cohort each second. The cluster's lock guards it.
type trial struct {
	*cluster
	t       *testing.T
	ids     func() string
	term    uint64
	stop    func()
	tallies map[string]*canary.Tally
	// silent is a node that does not answer.
	silent string
}

// onTrial runs f in virtual time, from the moment at which a canary gets its share for a minute.
func onTrial(t *testing.T, f func(*trial)) {
	synctest.Test(t, func(t *testing.T) {
		x := &trial{cluster: newCluster(), t: t, ids: newIDs(), stop: func() {}, tallies: map[string]*canary.Tally{}}
		edge, g := node("edge", "a", 16), routed(group("web", 3, 0, 3))
		edge.Node.Drivers, g.Group.Update = nil, fsm.Update{Canary: []int{5}, CanaryTime: fsm.Duration(time.Minute)}
		x.fleet(t)
		x.must(t, edge, g)
		loops(t, (&agents{c: x.cluster}).run)
		defer func() { x.stop() }()
		x.elect()
		elapse(15 * time.Second)
		x.must(t, template("app", 0.2), g)
		elapse(time.Second)
		if x.rollout().Share != 5 {
			t.Fatalf("no step has begun: %+v", x.rollout())
		}
		f(x)
	})
}

func (x *trial) rollout() *fsm.Rollout { return x.State().LastRollout("web") }

// elect replaces the leader by one that knows only the state.
func (x *trial) elect() {
	x.stop()
	x.term++
	x.SetTerm(x.term)
	x.stop = loops(x.t, x.reconciler(x.t, scaling.ReconcilerConfig{NewID: x.ids, Proxies: x}, x.term))
}

func (x *trial) Tallies(_ context.Context, take func(string, map[string]*canary.Tally)) {
	x.with(func() {
		for _, name := range []string{"n1", "n2", "n3", "edge"} {
			if name != x.silent {
				take(name, map[string]*canary.Tally{"web": x.tallies[name]})
			}
		}
	})
}

func (*trial) Readings(context.Context, func(map[string]*canary.Reading)) {}

// serve lets seconds pass in which the canary fails some of the 16 requests that come through edge.
func (x *trial) serve(seconds, failures int) {
	for range seconds {
		split := x.State().TrafficSplit("web")
		x.with(func() {
			for name, failures := range map[string]int{"n1": 0, "edge": failures} {
				if t := x.tallies[name]; t == nil || t.Split != split {
					x.tallies[name] = &canary.Tally{Split: split}
				}
				for k, t := 0, x.tallies[name]; k < canary.Cohorts; k++ {
					t.Canary.Cohorts[k].Attempts++
					t.Baseline.Cohorts[k].Attempts++
					if k < failures {
						t.Canary.Cohorts[k].Errors++
					}
				}
			}
		})
		elapse(time.Second)
	}
}

func (x *trial) is(when string, state fsm.RolloutState, passed int) {
	x.t.Helper()
	if r := x.rollout(); r.State != state || r.Passed != passed {
		x.t.Fatalf("%s it is %s after %d steps, want %s after %d: %s%s", when, r.State, r.Passed, state, passed, r.Outcome, r.Waiting)
	}
}

func TestNewLeaderJudgesByEarlierCounts(t *testing.T) {
	onTrial(t, func(x *trial) {
		x.serve(20, 0)
		x.stop()
		x.serve(3, canary.Cohorts)
		x.is("without a leader", fsm.RolloutRunning, 0)
		x.elect()
		elapse(3 * time.Second)
		x.is("with no further request", fsm.RolloutRolledBack, 0)
		if got, want := x.rollout().Canary, (fsm.Measurement{Requests: 23 * 32, Errors: 3 * 16}); got != want {
			x.t.Errorf("it was judged by %+v, want %+v", got, want)
		}
	})
}

func TestEqualCanaryPassesOnTimeUnderNewLeaders(t *testing.T) {
	onTrial(t, func(x *trial) {
		for range 3 {
			x.serve(19, 0)
			x.elect()
		}
		x.is("before its time", fsm.RolloutRunning, 0)
		x.serve(5, 0)
		x.is("after its time", fsm.RolloutRunning, 1)
	})
}

func TestCountsOfAnotherStepAreNotAdded(t *testing.T) {
	onTrial(t, func(x *trial) {
		behind := &canary.Tally{Split: x.State().TrafficSplit("web"), Canary: canary.Side{Outages: 1}}
		behind.Split.Since = behind.Split.Since.Add(-time.Minute)
		x.with(func() { x.tallies["n2"] = behind })
		x.serve(3, 0)
		x.is("beside a node that is behind", fsm.RolloutRunning, 0)
	})
}

// countLosses are the ways in which the counts of edge go missing together with the leader.
var countLosses = map[string]func(*trial){
	"silent":    func(x *trial) { x.with(func() { x.silent = "edge" }) },
	"restarted": func(x *trial) { x.with(func() { delete(x.tallies, "edge") }) },
	"down": func(x *trial) {
		x.with(func() { x.silent = "edge" })
		x.must(x.t, fsm.NodeDown{Node: "edge", Incarnation: 1, Term: x.term})
	},
}

func TestMissingCountsCondemnNoCanary(t *testing.T) {
	for name, lose := range countLosses {
		onTrial(t, func(x *trial) {
			x.serve(20, 0)
			x.with(func() { x.tallies["edge"].Baseline.Outages, x.tallies["n1"].Canary.Outages = 1, 1 }) // both sides hung
			x.serve(2, 0)
			lose(x)
			x.elect()
			x.serve(5, 0)
			x.is("with edge "+name, fsm.RolloutRunning, 0)
			x.with(func() { x.silent = "" })
			if name != "silent" { // only counts that are gone for good cost a new measurement
				x.serve(25, 0)
			}
			x.serve(35, 0)
			x.is("long after edge was "+name, fsm.RolloutRunning, 1)
		})
	}
}

func TestMissingCountsPassNoCanary(t *testing.T) {
	for name, lose := range countLosses {
		onTrial(t, func(x *trial) {
			x.serve(65, 4) // too few sessions suffer for a verdict
			x.is("in doubt", fsm.RolloutRunning, 0)
			lose(x)
			x.elect()
			x.serve(5, 0)
			x.is("with edge "+name, fsm.RolloutRunning, 0)
		})
	}
}
