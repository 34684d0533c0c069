package scaling_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

var noSurge = fsm.Update{MaxSurge: new(0), MaxUnavailable: 1}

// living returns the instances whose processes may run.
func (s *scene) living() []*fsm.Instance {
	return s.in(fsm.Planned, fsm.Starting, fsm.Running, fsm.Draining, fsm.Stopping)
}

// runChecked lets time pass, and makes a check after each plan.
func (w *world) runChecked(d time.Duration, check func()) {
	w.t.Helper()
	for range d / time.Second {
		w.tick()
		check()
	}
}

// Each case is a reason to replace the only instance of a group whose maximum would allow more.
func TestSingletonNeverRunsTwice(t *testing.T) {
	for name, c := range map[string]struct {
		cause   func(w *world, only *fsm.Instance)
		version int
		ends    fsm.RolloutState
	}{
		"a good version":    {func(w *world, _ *fsm.Instance) { w.deploy(good) }, 3, fsm.RolloutSucceeded},
		"one that exits":    {func(w *world, _ *fsm.Instance) { w.deploy(exits) }, 2, fsm.RolloutRolledBack},
		"one that gets ill": {func(w *world, _ *fsm.Instance) { w.deploy(fallsIll) }, 2, fsm.RolloutRolledBack},
		"a restart":         {func(w *world, _ *fsm.Instance) { w.must(w.t, fsm.RestartGroup{Group: "web"}) }, 2, fsm.RolloutSucceeded},
		"a drain":           {func(w *world, i *fsm.Instance) { w.must(w.t, fsm.DrainNode{Node: i.Node, Drain: true}) }, 2, fsm.RolloutSucceeded},
		"a stop by hand":    {func(w *world, i *fsm.Instance) { w.must(w.t, fsm.StopInstances{Instances: []string{i.ID}}) }, 2, fsm.RolloutSucceeded},
		"a node label": {func(w *world, _ *fsm.Instance) {
			w.must(w.t, labelled("n4", "ssd"))
			w.change(func(g *fsm.Group) { g.NodeLabels = map[string]string{"disk": "ssd"} })
		}, 2, fsm.RolloutSucceeded},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 1, noSurge)
			w.change(func(g *fsm.Group) { g.MaxSize = 5 })
			only := w.living()[0]
			atMostOne := func() {
				if n := len(w.living()); n > 1 {
					t.Fatalf("%d instances live: %s", n, w.explain(0))
				}
			}

			w.hanging = only.Node
			c.cause(w, only)
			w.runChecked(5*time.Second, atMostOne)
			if got := w.explain(0); !strings.Contains(got, "once the old instance has terminated") {
				t.Errorf("the explanation is %q", got)
			}

			w.hanging = ""
			w.runChecked(time.Minute, atMostOne)
			w.serving(map[int]int{c.version: 1})
			if got := w.rollout().State; got != c.ends {
				t.Errorf("the rollout is %s, want %s", got, c.ends)
			}
		})
	}
}

func TestUnhealthySingletonStopsFirst(t *testing.T) {
	g := group("web", 1, 1, 5)
	g.Group.Update = noSurge
	s := newScene(t, g)
	s.step(0)
	s.settle()

	s.report("", fsm.Unhealthy, "", s.living()...)
	s.want("drains", s.step(0).Groups[0].Drains, 1)
	s.want("launches while it drains", s.step(0).Groups[0].Launches, 0)

	s.settle()
	s.want("launches after its end", s.step(0).Groups[0].Launches, 1)
}

func TestSingletonWaitsForAnOverdueInstance(t *testing.T) {
	w := newWorld(t, 1, noSurge)
	only := w.living()[0]
	w.hanging = only.Node
	w.deploy(good)

	w.until(fsm.RolloutStalled)
	w.says("instance " + only.ID + " is not stopping")
	w.want("living", len(w.living()), 1)

	_, err := w.Propose(t.Context(), fsm.LaunchInstances{Group: "web", Term: fsmtest.Term, Launches: []fsm.Launch{{ID: "second", Node: "n2"}}})
	if fsm.KindOf(err) != fsm.Conflict {
		t.Errorf("a second launch gives %v, want a conflict", err)
	}

	w.setNode(only.Node, false)
	w.until(fsm.RolloutSucceeded)
}
