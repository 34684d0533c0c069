package scaling_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling"
	"github.com/pacelinehq/paceline/scaling/policy"
)

const noPrivateAddress = "a private instance address or --allow-public-instances"

// reported is a node in zone a that has reported whether its instances are private.
func reported(name string, isPrivate bool) fsm.RegisterNode {
	c := node(name, "a", 16)
	c.Node.PrivateInstances = &isPrivate
	return c
}

func makeInternal(g *fsm.Group) { g.Service = &fsm.Service{Internal: &fsm.InternalListener{}} }

func TestInternalInstancesLeavePublicAddresses(t *testing.T) {
	w := newWorld(t, 3, fsm.Update{})
	everywhere := map[string]int{"n1": 1, "n2": 1, "n3": 1}

	w.change(makeInternal)
	w.run(10 * time.Second)
	w.wantNodes(everywhere) // the nodes have not reported yet

	w.must(t, reported("n1", false), reported("n2", false), reported("n3", false))
	w.run(10 * time.Second)
	w.wantNodes(everywhere) // they stop only for a replacement
	w.explains("3 on a public address")
	w.explains("no node has " + noPrivateAddress)

	e, err := scaling.Explain(w.State(), "web", w.Now(), scaling.DefaultLimits(), nil)
	must(t, err)
	why := fsm.Why{Group: "web", Desired: 3}
	policy.ExplainActual(&why, e.Actual(), w.Now())
	if len(why.Blocked) != 1 || !strings.Contains(why.Blocked[0], "3 instances of the internal service cannot leave a public address") {
		t.Errorf("the group is blocked by %q", why.Blocked)
	}

	w.must(t, reported("n4", true), node("n5", "b", 16))
	w.run(30 * time.Second) // a tick fails if a plan leaves too few healthy
	w.wantNodes(map[string]int{"n4": 3})
}

func TestPublicNodesKeepTheirInstancesAndGetNoNewOnes(t *testing.T) {
	for name, u := range map[string]fsm.Update{"with a surge": {}, "stopping first": {MaxSurge: new(0), MaxUnavailable: 1}} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 3, u)
			w.must(t, reported("n1", false), reported("n2", false), reported("n3", false))
			w.deploy(good)
			w.run(time.Minute)
			w.serving(map[int]int{2: 3})
			w.wantNodes(map[string]int{"n1": 1, "n2": 1, "n3": 1})

			w.must(t, reported("n1", true), reported("n2", true), reported("n3", true))
			w.until(fsm.RolloutSucceeded)
			w.serving(map[int]int{3: 3})
		})
	}
}

func TestDrainPreviewNamesPublicNodes(t *testing.T) {
	g := group("db", 1, 1, 2)
	makeInternal(&g.Group)
	s := &scene{t: t, cluster: newCluster(), id: newIDs()}
	s.must(t, reported("n1", true), reported("n2", false), node("n3", "a", 16), template("app", 1), g)
	s.fillUp(t, true)

	moves, err := scaling.PreviewDrain(s.State(), "n1", s.State().Time(), nil)
	must(t, err)
	const want = "no node can run it: n1 is draining; n2 does not have " + noPrivateAddress + "; n3 is not yet known to have a private instance address"
	if len(moves) != 1 || moves[0].Stay != 1 || moves[0].Reason != want {
		t.Errorf("the preview is %+v", moves)
	}
}

func TestEveryNodeSkipsPublicNodes(t *testing.T) {
	g := group("cache", 0, 0, 0)
	g.Group.EveryNode = true
	makeInternal(&g.Group)
	s := &scene{t: t, cluster: newCluster(), id: newIDs()}
	s.must(t, fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	s.must(t, reported("n1", true), reported("n2", false), node("n3", "a", 16), template("app", 1), g)

	if got := s.step(0).Groups[0].Placement.Nodes; len(got) != 1 || got[0] != "n1" {
		t.Errorf("instances go to %v, want n1", got)
	}
}
