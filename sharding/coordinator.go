package sharding

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

const (
	// debounce lets several instances come or go in one plan.
	debounce = 100 * time.Millisecond
	// planEvery is the time between two passes when nothing happens.
	planEvery = 10 * time.Second
	// retryAfter is the pause after a proposal that failed.
	retryAfter = 500 * time.Millisecond
	// plansAtOnce bounds a command.
	plansAtOnce = 4096
	// probeEvery is how often stores are asked whether they serve, and maxMissed is how many answers in a row must
	// be missing before others lead their shards.
	probeEvery = 100 * time.Millisecond
	maxMissed  = 3
)

// Cluster is what the coordinator needs of the replicated state.
type Cluster interface {
	fsm.Cluster
	// Now is the cluster's time, which the times in the state are compared with.
	Now() time.Time
}

// Coordinator keeps the shards of all keyspaces with living instances, in equal parts. It
// runs on the leader and remembers nothing: it decides by the state, and by the memory that nodes report.
type Coordinator struct {
	cluster Cluster
	log     *slog.Logger
	memory  MemoryReporter // nil for no limits
}

// NewCoordinator returns a coordinator.
func NewCoordinator(c Cluster, log *slog.Logger) *Coordinator {
	return &Coordinator{cluster: c, log: log}
}

// Run places shards until ctx ends, which gives nil, or until the log is at a later term,
// which gives an error.
func (c *Coordinator) Run(ctx context.Context, term uint64) error {
	ctx = fsm.WithActor(ctx, "shards")
	since := c.cluster.Now()
	for ctx.Err() == nil {
		s := c.cluster.State()
		if s.Term() > term {
			return fsm.Errorf(fsm.Conflict, "", "", "term %d has ended; the log is at term %d", term, s.Term())
		}
		wait, err := c.pass(ctx, s, term, since)
		if err != nil {
			if ctx.Err() == nil {
				c.log.Warn("cannot place shards", "error", err)
			}
			async.Sleep(ctx, retryAfter)
			continue
		}
		c.wait(ctx, s.Index(), wait)
	}
	return nil
}

// pass plans all keyspaces and proposes the plans. It returns after how long to plan again if
// nothing happens.
func (c *Coordinator) pass(ctx context.Context, s *fsm.State, term uint64, since time.Time) (wait time.Duration, err error) {
	wait = planEvery
	capacity := sync.OnceValue(func() *Capacity { return NewCapacity(s, c.memory.NodeMemory(ctx, s)) })
	for _, k := range s.Keyspaces.All() {
		var commands []fsm.Command
		var wake time.Time
		if k.Owners == "" {
			var plans []fsm.ReplicaPlan
			plans, wake = c.planReplicas(s, k, capacity)
			for part := range slices.Chunk(plans, plansAtOnce) {
				commands = append(commands, fsm.PlanReplicas{Term: term, Keyspace: k.Name, Plans: part})
			}
		} else {
			var plans []fsm.ShardPlan
			plans, wake = Plan(s, k, c.cluster.Now(), since)
			for part := range slices.Chunk(plans, plansAtOnce) {
				commands = append(commands, fsm.PlanShards{Term: term, Keyspace: k.Name, Plans: part})
			}
		}
		if !wake.IsZero() {
			wait = min(wait, max(wake.Sub(c.cluster.Now()), debounce))
		}
		for _, cmd := range commands {
			if _, err := c.cluster.Propose(ctx, cmd); err != nil && fsm.KindOf(err) != fsm.NotFound { // it may have been deleted since
				return 0, err
			}
		}
	}
	return wait, nil
}

// Stores knows which stores take part.
type Stores interface {
	// Serves asks a node's store, and waits for the answer for a short time only.
	Serves(ctx context.Context, node string) bool
}

// ReplaceLostLeaders returns a job of the cluster's leader: it has another store lead each shard whose leader is gone or
// hangs.
func (c *Coordinator) ReplaceLostLeaders(stores Stores) func(ctx context.Context, term uint64) error {
	return func(ctx context.Context, term uint64) error {
		ctx = fsm.WithActor(ctx, "shards")
		missed := map[string]int{}
		for async.Sleep(ctx, probeEvery) {
			if s := c.cluster.State(); s.Replicas.Len() > 0 {
				probe(ctx, s, stores, missed)
				c.replaceLeaders(ctx, s, term, missed)
			}
		}
		return nil
	}
}

// replaceLeaders appoints leaders in the place of those whose stores have missed too many probes.
func (c *Coordinator) replaceLeaders(ctx context.Context, s *fsm.State, term uint64, missed map[string]int) {
	for _, k := range s.Keyspaces.All() {
		changes := ReplaceLeaders(s, k, c.cluster.Now(), func(node string) bool { return missed[node] < maxMissed })
		if len(changes) == 0 {
			continue
		}
		c.log.Info("changing shard leaders", "keyspace", k.Name, "shards", len(changes))
		if _, err := c.cluster.Propose(ctx, fsm.ChangeReplicas{Keyspace: k.Name, Term: term, Changes: changes}); err != nil && ctx.Err() == nil {
			c.log.Warn("cannot change shard leaders", "keyspace", k.Name, "error", err)
		}
	}
}

// probe asks all stores at once, and counts how often in a row each has not answered.
func probe(ctx context.Context, s *fsm.State, stores Stores, missed map[string]int) {
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, st := range s.Stores.All() {
		if st.Node == "" {
			continue
		}
		wg.Go(func() {
			serves := stores.Serves(ctx, st.Node)
			mu.Lock()
			defer mu.Unlock()
			missed[st.Node]++
			if serves {
				missed[st.Node] = 0
			}
		})
	}
	wg.Wait()
}

// wait returns after a time, or soon after something has changed that a plan depends on.
func (c *Coordinator) wait(ctx context.Context, index uint64, most time.Duration) {
	until, cancel := context.WithTimeout(ctx, most)
	defer cancel()
	for set, err := range c.cluster.Watch(until, index) {
		if err != nil || set.Reset || slices.ContainsFunc(set.Changes, matters) {
			async.Sleep(ctx, debounce)
			return
		}
	}
}

func matters(c fsm.Change) bool {
	return c.Table == fsm.TableKeyspaces || c.Table == fsm.TableShards || c.Table == fsm.TableInstances ||
		c.Table == fsm.TableNodes || c.Table == fsm.TableStores || c.Table == fsm.TableServiceIndexes // moves with a traffic split
}
