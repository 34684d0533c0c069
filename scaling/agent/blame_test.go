package agent_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling"
	"github.com/pacelinehq/paceline/scaling/agent"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/fake"
)

// launchFaults says whether a node's launch of a version, which is its template's command, fails for an unknown reason.
type launchFaults func(node, version string) bool

// inFleet runs a test in virtual time, with the leader's reconciler and the agents of some nodes.
func inFleet(t *testing.T, nodes int, fails launchFaults, test func(*fsmtest.Cluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := fsmtest.New()
		c.Clock = time.Now
		c.Must(fsm.InitCluster{ID: "c1"}, fsm.RaiseLevel{To: fsm.NewestLevel})

		var wg sync.WaitGroup
		defer wg.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()

		start := func(_ context.Context, s driver.Spec) error {
			if fails(s.Node, s.Command) {
				return driver.UnknownLaunch(fsm.Errorf(fsm.Unavailable, "command", s.Command, "function not implemented"))
			}
			return nil
		}
		for k := range nodes {
			name := fmt.Sprintf("n%d", k+1)
			c.Must(fsm.RegisterNode{Node: fsm.Node{Name: name, Incarnation: 1, Drivers: []string{"fake"}}})
			a := agent.New(agent.Config{Node: name, Incarnation: 1, Cluster: c, Drivers: []driver.Driver{fake.New("fake", fake.Hooks{Start: start})}})
			wg.Go(func() { _ = a.Run(ctx) })
		}

		var launches atomic.Int64
		newID := func() string { return fmt.Sprintf("i%05d", launches.Add(1)) }
		r := scaling.NewReconciler(scaling.ReconcilerConfig{NewID: newID}, c, nil)
		wg.Go(func() { _ = r.Run(ctx, fsmtest.Term) })

		test(c)
	})
}

// deploy gives group web a version, and returns its rollout as it is two minutes later.
func deploy(c *fsmtest.Cluster, version string, size int) *fsm.Rollout {
	c.Must(fsm.PutTemplate{Template: fsm.Template{Name: "app", Driver: "fake", Command: version}},
		fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "app", MinSize: size, Desired: size, MaxSize: max(size, 1)}})
	synctest.Sleep(2 * time.Minute)
	return c.State().LastRollout("web")
}

func wantRollout(t *testing.T, r *fsm.Rollout, state fsm.RolloutState) {
	t.Helper()
	if r.State != state {
		t.Errorf("the rollout is %s (%s), want %s", r.State, r.Outcome, state)
	}
}

// wantNodesBlamed checks that launches have failed, all of them by their node's fault.
func wantNodesBlamed(t *testing.T, c *fsmtest.Cluster) {
	t.Helper()
	failures := 0
	for _, i := range c.State().InstancesOf("web") {
		if i.State != fsm.Failed {
			continue
		}
		failures++
		if !i.NodeFault {
			t.Errorf("the failure of %s on %s counts against the version", i.ID, i.Node)
		}
	}
	if failures == 0 {
		t.Error("no launch has failed")
	}
}

func TestAVersionThatStartsNowhereIsRolledBack(t *testing.T) {
	for _, c := range []struct{ nodes, size int }{{1, 1}, {1, 0}, {3, 1}, {3, 3}, {3, 0}, {8, 8}} {
		t.Run(fmt.Sprintf("%d nodes, size %d", c.nodes, c.size), func(t *testing.T) {
			inFleet(t, c.nodes, func(_, version string) bool { return version == "v2" }, func(cluster *fsmtest.Cluster) {
				wantRollout(t, deploy(cluster, "v1", c.size), fsm.RolloutSucceeded)
				wantRollout(t, deploy(cluster, "v2", c.size), fsm.RolloutRolledBack)
			})
		})
	}
}

func TestBrokenNodesDoNotCondemnAVersion(t *testing.T) {
	brokenLater := func(node, version string) bool { return node != "n3" && version == "v2" }
	inFleet(t, 3, brokenLater, func(c *fsmtest.Cluster) {
		deploy(c, "v1", 12)
		wantRollout(t, deploy(c, "v2", 12), fsm.RolloutSucceeded)
	})
}

// A version that has run is not rolled back for such errors, so the rollout has to say why it does not go on.
func TestAVersionThatStartedOnceStallsWithTheError(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		var launches atomic.Int64
		onlyOnce := func(_, version string) bool { return version == "v2" && launches.Add(1) > 1 }

		inFleet(t, nodes, onlyOnce, func(c *fsmtest.Cluster) {
			deploy(c, "v1", 3)
			r := deploy(c, "v2", 3)

			wantRollout(t, r, fsm.RolloutStalled)
			wantNodesBlamed(t, c)
			if want := `no node can start it: unknown launch error: command "v2": function not implemented`; r.Outcome != want {
				t.Errorf("%d nodes: got %q, want %q", nodes, r.Outcome, want)
			}
		})
	}
}

func TestNodesThatStartNothingAreBlamed(t *testing.T) {
	var repaired atomic.Bool
	inFleet(t, 2, func(_, _ string) bool { return !repaired.Load() }, func(c *fsmtest.Cluster) {
		r := deploy(c, "v1", 1)
		wantRollout(t, r, fsm.RolloutStalled)
		wantNodesBlamed(t, c)
		if want := `no node can start it: unknown launch error: command "v1": function not implemented`; r.Outcome != want {
			t.Errorf("got %q, want %q", r.Outcome, want)
		}

		repaired.Store(true)
		wantRollout(t, deploy(c, "v1", 1), fsm.RolloutSucceeded)
	})
}
