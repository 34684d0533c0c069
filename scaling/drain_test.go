package scaling_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// Each case runs a group at its maximum size on n1 alone, and drains that node.
func TestDrainAtTheMaximum(t *testing.T) {
	stopFirst := fsm.Update{MaxSurge: new(0), MaxUnavailable: 1}
	for name, c := range map[string]struct {
		size   int
		update fsm.Update
		// mostActive, mostLiving and leastHealthy are the extremes during the drain.
		mostActive, mostLiving, leastHealthy int
	}{
		"one instance":             {1, fsm.Update{}, 2, 2, 1},
		"a quarter at a time":      {8, fsm.Update{}, 10, 10, 8},
		"no more than it replaces": {2, fsm.Update{MaxSurge: new(5)}, 4, 4, 2},
		"a singleton":              {1, stopFirst, 1, 1, 0},
		"without a surge":          {8, stopFirst, 8, 8, 6},
	} {
		t.Run(name, func(t *testing.T) {
			s := &scene{cluster: newCluster(), t: t, id: newIDs()}
			g := group("web", c.size, c.size, c.size)
			g.Group.Update = c.update
			s.setUp(node("n1", "a", 16), template("app", 1), g)
			s.step(0)
			s.settle()
			s.must(t, node("n2", "b", 16), fsm.DrainNode{Node: "n1", Drain: true})

			mostActive, mostLiving, leastHealthy := 0, 0, c.size
			for range 12 {
				s.step(0)
				s.step(0) // nothing has started or terminated since the first
				active := len(s.in(fsm.Planned, fsm.Running))
				mostActive = max(mostActive, active)
				mostLiving = max(mostLiving, active+len(s.in(fsm.Draining)))
				leastHealthy = min(leastHealthy, len(s.in(fsm.Running)))
				s.settle()
			}

			s.want("most active", mostActive, c.mostActive)
			s.want("least healthy", leastHealthy, c.leastHealthy)
			if c.update.MaxSurge != nil {
				s.want("most living", mostLiving, c.mostLiving)
			}
			s.want("running", len(s.in(fsm.Running)), c.size)
			for _, i := range s.in(fsm.Running) {
				if i.Node == "n1" {
					t.Errorf("%s still runs on the drained node", i.ID)
				}
			}
		})
	}
}

// The surge of a drain is for instances that serve: an unhealthy one makes room for its replacement as always.
func TestDrainSurgeIsNotForTheUnhealthy(t *testing.T) {
	s := newScene(t, group("web", 1, 1, 1))
	s.step(0)
	s.settle()
	only := s.in(fsm.Running)[0]
	s.report("", fsm.Unhealthy, "", only)
	s.must(t, fsm.DrainNode{Node: only.Node, Drain: true})

	p := s.step(0)
	s.want("drains", p.Groups[0].Drains, 1)
	s.want("launches", p.Groups[0].Launches, 1)
}

// An instance whose node cannot learn that it should stop is still running, however overdue it is.
func TestDrainWithoutASurgeWaitsForStrandedInstances(t *testing.T) {
	for _, size := range []int{1, 6} {
		g := group("web", size, size, size)
		g.Group.Update = fsm.Update{MaxSurge: new(0), MaxUnavailable: 1}
		s := newScene(t, g)
		s.step(0)
		s.settle()

		stuck := s.in(fsm.Running)[0].Node
		s.must(t, condition(stuck, fsm.ConditionLogNotApplied, ""), fsm.DrainNode{Node: stuck, Drain: true})
		s.want("first drains", s.step(0).Groups[0].Drains, 1)

		later := s.plan(time.Hour).Groups[0]
		s.want("launches beside the stranded instance", later.Launches, 0)
		s.want("further drains", later.Drains, 0)

		s.must(t, fsm.NodeDown{Node: stuck, Incarnation: 1, Term: fsmtest.Term})
		s.step(0)
		s.settle()
		s.want("running once the node is down", len(s.in(fsm.Running)), size)
	}
}
