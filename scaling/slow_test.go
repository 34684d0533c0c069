package scaling_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling"
)

// newWorldWithNeighbours returns a group web of three beside the groups a and b, which have an instance on each node.
func newWorldWithNeighbours(t *testing.T) *world {
	w := newWorld(t, 3, fsm.Update{})
	for _, name := range []string{"a", "b"} {
		w.setUp(group(name, 3, 3, 3))
		for _, node := range []string{"n1", "n2", "n3"} {
			w.Run(name, name+node, node, fsmtest.Address, fsm.Healthy)
		}
	}
	w.run(15 * time.Minute)
	return w
}

func (w *world) avoid(ids ...string) { w.must(w.t, fsm.AvoidInstances{Term: fsmtest.Term, Begin: ids}) }

func (w *world) growTo(size int) {
	w.change(func(g *fsm.Group) { g.MinSize, g.Desired, g.MaxSize = size, size, size })
	w.run(10 * time.Second)
}

func TestASlowNodeIsTheLastChoice(t *testing.T) {
	for name, c := range map[string]struct {
		story func(w *world)
		want  string
	}{
		"one group is slow there":   {func(w *world) { w.avoid("an1") }, "3/3/3"},
		"two groups are slow there": {func(w *world) { w.avoid("an1", "bn1") }, "1/4/4"},
		"it is tried again":         {func(w *world) { w.avoid("an1", "bn1"); w.run(fsm.AvoidFor) }, "3/3/3"},
		"no other node is left":     {func(w *world) { w.avoid("an1", "bn1"); w.setDriverDown(true, "n2", "n3") }, "7/1/1"},
		"the group is overloaded": {func(w *world) {
			w.avoid("an1", "bn1")
			e := fsm.Evaluation{At: w.now, From: 3, Need: 3, To: 3, Rules: fsm.CurrentRules}
			e.Overload = fsm.Overload{State: fsm.OverloadTrial, LastAt: w.now.Unix()}
			round := fsm.RecordRound{Term: fsmtest.Term, Revision: w.State().Revision()}
			round.Add("web", &e, "")
			w.must(w.t, round)
		}, "3/3/3"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorldWithNeighbours(t)
			c.story(w)
			w.growTo(9)
			w.expectSpread("after growing", c.want, false)
		})
	}
}

func TestRunsAvoidASlowNode(t *testing.T) {
	w := newWorldWithNeighbours(t)
	w.avoid("an1", "bn1")
	w.must(t, fsm.StartRun{Group: "web", Command: []string{"/task"}})
	w.tick()

	var nodes []string
	for _, r := range w.State().Runs.All() {
		nodes = append(nodes, r.Node)
	}
	if got := fmt.Sprint(nodes); got != "[n2]" {
		t.Errorf("the runs are on %s", got)
	}
}

func TestNothingMovesUntilANodeIsNoLongerSlow(t *testing.T) {
	w := newWorldWithNeighbours(t)
	w.avoid("an1", "bn1")
	w.growTo(9)
	launches, stops := w.proposed("LaunchInstances"), w.proposed("StopInstances")

	for range 5 {
		w.run(fsm.AvoidFor + fsm.TryFor)
		w.avoid("an1", "bn1")
	}
	w.want("launches", w.proposed("LaunchInstances"), launches)
	w.want("stops", w.proposed("StopInstances"), stops)

	w.run(20 * time.Minute)
	w.expectSpread("after it has recovered", "3/3/3", false)
}

func TestTheLeaderAvoidsASlowInstanceWithFewWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		web := group("web", 3, 3, 3)
		web.Group.Service = &fsm.Service{}
		c := newFleet(t, web)
		for _, node := range []string{"n1", "n2", "n3"} {
			c.Run("web", "on-"+node, node, fsmtest.Address, fsm.Healthy)
		}

		var requestsWait atomic.Bool
		diagnose := func(context.Context) (problems map[string][]scaling.Problem, slowInstances map[string][]string) {
			if requestsWait.Load() {
				return map[string][]scaling.Problem{"web": {{Kind: scaling.ProblemQueue}}}, nil
			}
			return nil, map[string][]string{"web": {"on-n1"}}
		}
		defer loops(t, c.reconciler(t, scaling.ReconcilerConfig{Problems: diagnose}, fsmtest.Term))()

		expect := func(after time.Duration, isAvoided bool, writes int) {
			t.Helper()
			elapse(after)
			i, _ := c.State().Instances.Get("on-n1")
			if got := c.proposed("AvoidInstances"); i.IsAvoided(c.Now()) != isAvoided || got != writes || !i.Serves() {
				t.Errorf("after %d writes: %+v", got, i)
			}
		}
		expect(time.Second, true, 1)
		expect(fsm.AvoidFor, false, 1)
		expect(fsm.TryFor+5*time.Second, true, 2)

		requestsWait.Store(true)
		expect(5*time.Second, false, 3)
		expect(10*time.Minute, false, 3)
	})
}
