package scaling_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling"
)

// slowCluster takes as long as a real one: a commit needs a round trip, and a dead node is known only by a timeout.
type slowCluster struct {
	*cluster
	dials atomic.Int64 // of dead nodes
}

func (c *slowCluster) Propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
	time.Sleep(20 * time.Millisecond) //archtest:ok virtual time: the callers run in a bubble
	return c.cluster.Propose(ctx, cmd)
}

func (c *slowCluster) Alive(node string) (alive, known bool) {
	if alive, known = c.cluster.Alive(node); !alive {
		c.dials.Add(1)
		time.Sleep(200 * time.Millisecond) //archtest:ok virtual time: the callers run in a bubble
	}
	return alive, known
}

func (c *slowCluster) Answers(node string) bool {
	answers := c.cluster.Answers(node)
	if !answers {
		time.Sleep(500 * time.Millisecond) //archtest:ok virtual time: the callers run in a bubble
	}
	return answers
}

// withLostZone returns a cluster with nodes in three zones, of which one zone is dead.
func withLostZone(t *testing.T, nodes int) *slowCluster {
	c := newCluster()
	c.must(t, template("app", 0.1))
	for k := range nodes {
		name := fmt.Sprintf("n%03d", k)
		c.must(t, node(name, fmt.Sprint("zone", k%3), 16))
		if k%3 == 0 {
			c.dead[name] = true
		}
	}
	return &slowCluster{cluster: c}
}

// timeUntil returns the virtual time that passes until a condition holds.
func timeUntil(t *testing.T, holds func() bool) time.Duration {
	t.Helper()
	began := time.Now()
	for !holds() {
		if time.Since(began) > 5*time.Minute {
			t.Fatal("the condition does not hold after 5 minutes")
		}
		elapse(10 * time.Millisecond)
	}
	return time.Since(began)
}

// wantNoSlowerWhenLarge compares the virtual time of a story among 200 nodes with its time among 50.
func wantNoSlowerWhenLarge(t *testing.T, story func(t *testing.T, c *slowCluster) time.Duration) {
	took := map[int]time.Duration{}
	for _, nodes := range []int{50, 200} {
		synctest.Test(t, func(t *testing.T) { took[nodes] = story(t, withLostZone(t, nodes)) })
	}

	t.Logf("%v among 50 nodes, %v among 200", took[50], took[200])
	if took[200] > took[50]*12/10 {
		t.Error("200 nodes take more than 1.2 times as long as 50")
	}
}

func TestALostZoneIsDownAsSoonInALargeCluster(t *testing.T) {
	wantNoSlowerWhenLarge(t, func(t *testing.T, c *slowCluster) time.Duration {
		w := scaling.NewNodeWatcher(scaling.NodeWatcherConfig{}, c, c)
		loops(t, func(ctx context.Context) { _ = w.Run(ctx, 1) })
		took := timeUntil(t, func() bool { return c.proposed("NodeDown") == len(c.dead) })

		dials := c.dials.Load()
		elapse(time.Second)
		if more := c.dials.Load() - dials; more > 0 {
			t.Errorf("%d dials of nodes that are down", more)
		}
		return took
	})
}

func TestLaunchesAvoidALostZoneAsSoonInALargeCluster(t *testing.T) {
	wantNoSlowerWhenLarge(t, func(t *testing.T, c *slowCluster) time.Duration {
		c.must(t, group("web", 200, 0, 200))
		r := scaling.NewReconciler(scaling.ReconcilerConfig{NewID: newIDs()}, c, c)
		loops(t, func(ctx context.Context) { _ = r.Run(ctx, 1) })
		return timeUntil(t, func() bool { return c.proposed("LaunchInstances") > 0 })
	})
}

// handshakes is a view in which each node responds to a dial after a millisecond.
type handshakes struct {
	*cluster
	open, overlaps atomic.Int64
}

func (h *handshakes) Alive(string) (alive, known bool) {
	if h.open.Add(1) > 1 {
		h.overlaps.Add(1)
	}
	time.Sleep(time.Millisecond) //archtest:ok virtual time: the callers run in a bubble
	h.open.Add(-1)
	return true, true
}

// A new leader has heard from few nodes. Handshakes with all others at once would delay its first writes.
func TestNodesThatRespondAreDialledInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &handshakes{cluster: newFleet(t)}
		w := scaling.NewNodeWatcher(scaling.NodeWatcherConfig{}, h, h)
		loops(t, func(ctx context.Context) { _ = w.Run(ctx, 1) })

		elapse(time.Second)
		if n := h.overlaps.Load(); n > 0 {
			t.Errorf("%d handshakes began during another one", n)
		}
	})
}
