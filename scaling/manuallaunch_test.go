package scaling_test

import (
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

// The reconciler and a launch by hand choose a node by the same state. Only the first gets it.
func TestPlacementsRaceWithALaunchByHand(t *testing.T) {
	for name, demand := range map[string]fsm.Command{
		"an instance": fsm.SetDesired{Group: "web", To: 1},
		"a run":       fsm.StartRun{Group: "web", RunSpec: fsm.RunSpec{Command: []string{"/bin/true"}}},
	} {
		// race returns the reconciler's placement, and a launch by hand on its node and on another.
		race := func(t *testing.T) (s *scene, planned, there, elsewhere fsm.Command) {
			s = newScene(t, group("web", 0, 0, 5), group("other", 0, 0, 5))
			s.must(t, demand)
			plan := s.plan(0)
			planned = plan.Commands()[0]

			var chosen string
			switch c := planned.(type) {
			case fsm.LaunchInstances:
				chosen = c.Launches[0].Node
			case fsm.PlaceRun:
				chosen = c.Node
			}

			for node := range s.State().Nodes.All() {
				byHand := fsm.LaunchOneInstance{Group: "other", ID: "by-hand", Node: node, ChosenAt: s.State().Revision()}
				if node == chosen {
					there = byHand
				} else {
					elsewhere = byHand
				}
			}
			return s, planned, there, elsewhere
		}

		t.Run(name, func(t *testing.T) {
			s, planned, there, elsewhere := race(t)
			for _, c := range []struct {
				order []fsm.Command
				want  fsm.Kind
			}{
				{[]fsm.Command{planned, there}, fsm.StaleRevision},
				{[]fsm.Command{there, planned}, fsm.StaleRevision},
				{order: []fsm.Command{planned, elsewhere}},
				{order: []fsm.Command{elsewhere, planned}},
			} {
				_, err := s.State().Suppose(s.State().Time(), c.order...)
				if (err == nil) != (c.want == "") || (err != nil && fsm.KindOf(err) != c.want) {
					t.Errorf("%v: got %v, want %q", c.order, err, c.want)
				}
			}

			s.must(t, there)
			replanned := s.step(0)
			s.want("placements in the next pass", len(replanned.Commands()), 1)
		})
	}
}

func TestPlacementsHaveACondition(t *testing.T) {
	s := &scene{cluster: newCluster(), t: t, id: newIDs()}
	s.fleet(t)
	s.setUp(group("web", 0, 0, 5))
	s.must(t, fsm.SetDesired{Group: "web", To: 1})

	plan := s.plan(0)
	if launch := plan.Commands()[0].(fsm.LaunchInstances).Launches[0]; launch.ChosenAt == 0 {
		t.Errorf("the placement is %+v", launch)
	}
}
