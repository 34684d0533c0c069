package scaling_test

import (
	"context"
	"iter"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/sharding"
	"github.com/pacelinehq/paceline/sharding/ownership/shardload"
)

// shardCoordinator runs the leader's real shard coordinator on a world, one pass at a time. It is the coordinator's cluster.
type shardCoordinator struct {
	world *world
	// resume runs the coordinator until it calls pause, which reports whether the test goes on.
	resume func() (struct{}, bool)
	pause  func(struct{}) bool
	cancel context.CancelFunc

	// now is the world's time in this pass. The coordinator also reads it from another goroutine.
	now         atomic.Pointer[time.Time]
	hasProposed bool

	// planned is the state before the last pass, and due is when the coordinator wants the next one.
	planned *fsm.State
	due     time.Time
}

func newShardCoordinator(w *world) *shardCoordinator {
	ctx, cancel := context.WithCancel(context.Background())
	c := &shardCoordinator{world: w, cancel: cancel}

	resume, stop := iter.Pull(func(pause func(struct{}) bool) {
		c.pause = pause
		coordinator := sharding.NewCoordinator(c, slog.New(slog.DiscardHandler))
		coordinator.PlaceByLoad(c)
		if err := coordinator.Run(ctx, fsmtest.Term); err != nil {
			w.t.Fatal(err)
		}
	})
	c.resume = resume
	w.t.Cleanup(stop)
	return c
}

// pass plans all keyspaces once, and reports whether that proposed anything.
func (c *shardCoordinator) pass() bool {
	c.now.Store(new(c.world.now))
	c.hasProposed = false
	c.planned = c.State()
	c.resume()
	return c.hasProposed
}

// passIfDue makes a pass if the state has changed or the coordinator's wait has ended.
func (c *shardCoordinator) passIfDue() {
	if c.State() != c.planned || !c.world.now.Before(c.due) {
		c.pass()
	}
}

func (c *shardCoordinator) State() *fsm.State { return c.world.State() }
func (c *shardCoordinator) Now() time.Time    { return *c.now.Load() }

func (c *shardCoordinator) Propose(_ context.Context, cmd fsm.Command) (fsm.Result, error) {
	c.world.must(c.world.t, cmd)
	c.hasProposed = true
	return fsm.Result{}, nil
}

// Watch is where the coordinator waits between two passes. The deadline of ctx is on the real clock, so a slow machine
// shortens the wait, which only adds a pass.
func (c *shardCoordinator) Watch(ctx context.Context, _ uint64) iter.Seq2[fsm.ChangeSet, error] {
	deadline, _ := ctx.Deadline()
	c.due = c.Now().Add(min(time.Until(deadline), time.Second))

	return func(func(fsm.ChangeSet, error) bool) {
		if !c.pause(struct{}{}) {
			c.cancel()
		}
	}
}

// ShardLoads reports no rates, because the coordinator collects them by the real clock. A keyspace that is placed by
// load is still planned by that placement's rules.
func (c *shardCoordinator) ShardLoads(context.Context, *fsm.State, time.Duration, []string) map[string]shardload.Load {
	return nil
}
