package sharding

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/sharding/ownership"
	"github.com/pacelinehq/paceline/sharding/ownership/shardload"
)

const (
	// debounce lets several instances come or go in one plan.
	debounce = 100 * time.Millisecond
	// minWait is the shortest time until a planned step of durable keys, whose requests wait for it.
	minWait = 5 * time.Millisecond
	// planEvery is the time between two passes when nothing happens.
	planEvery = 10 * time.Second
	// retryAfter is the pause after a proposal that failed.
	retryAfter = 500 * time.Millisecond
	// plansAtOnce bounds a command.
	plansAtOnce = 4096
)

// Cluster is what the coordinator needs of the replicated state.
type Cluster interface {
	fsm.Cluster
	// Now is the cluster's time, which the times in the state are compared with.
	Now() time.Time
}

// Coordinator keeps the shards of all keyspaces with living instances, in equal parts. It
// runs on the leader, and decides by the state, by the memory that nodes report, by the requests that proxies count, and by
// checks of owners that hang.
type Coordinator struct {
	cluster Cluster
	log     *slog.Logger
	memory  MemoryReporter   // nil for no limits
	witness Witness          // nil never revokes
	loads   shardload.Source // nil for no counts
}

// NewCoordinator returns a coordinator.
func NewCoordinator(c Cluster, log *slog.Logger) *Coordinator {
	return &Coordinator{cluster: c, log: log}
}

// RevokeFromHungOwners has a witness check the owners that time out, so that they lose their shards early. Call it before Run.
func (c *Coordinator) RevokeFromHungOwners(w Witness) { c.witness = w }

// PlaceByLoad gives the coordinator the proxies' counts of requests. Call it before Run.
func (c *Coordinator) PlaceByLoad(loads shardload.Source) { c.loads = loads }

// Run places shards until ctx ends, which gives nil, or until the log is at a later term,
// which gives an error.
func (c *Coordinator) Run(ctx context.Context, term uint64) error {
	ctx = fsm.WithActor(ctx, "shards")
	since := c.cluster.Now()

	hung := newHungOwners(c.witness, c.cluster.Now, c.log)
	defer hung.wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	loads, stopWatch := watchLoads(ctx, c.cluster, c.loads)
	defer stopWatch()

	for ctx.Err() == nil {
		s := c.cluster.State()
		if s.Term() > term {
			return fsm.Errorf(fsm.Conflict, "", "", "term %d has ended; the log is at term %d", term, s.Term())
		}
		wait, err := c.pass(ctx, s, term, since, hung.look(ctx, s), loads)
		if err != nil {
			if ctx.Err() == nil {
				c.log.Warn("cannot place shards", "error", err)
			}
			async.Sleep(ctx, retryAfter)
			continue
		}
		c.wait(ctx, s, wait, hung.news)
	}
	return nil
}

// pass plans all keyspaces and proposes the plans. It returns after how long to plan again if
// nothing happens.
func (c *Coordinator) pass(ctx context.Context, s *fsm.State, term uint64, since time.Time, verdicts map[string]ownership.Verdict, loads *loadWatch) (wait time.Duration, err error) {
	wait = planEvery
	if len(verdicts) > 0 {
		wait = askEvery
	}

	capacity := sync.OnceValue(func() *Capacity { return NewCapacity(s, c.memory.NodeMemory(ctx, s)) })
	for _, k := range s.Keyspaces.All() {
		var commands []fsm.Command
		var wake time.Time
		if k.IsStored() {
			commands, wake = c.planStored(k.Name, term, capacity)
		} else {
			commands, wake = c.planOwners(s, k, term, since, verdicts, loads)
		}
		if !wake.IsZero() {
			wait = min(wait, max(wake.Sub(c.cluster.Now()), shortestWait(k)))
		}
		for _, cmd := range commands {
			if _, err := c.cluster.Propose(ctx, cmd); err != nil && fsm.KindOf(err) != fsm.NotFound { // it may have been deleted since
				return 0, err
			}
		}
	}
	return wait, nil
}

func shortestWait(k *fsm.Keyspace) time.Duration {
	if k.IsDurableMap() {
		return minWait
	}
	return debounce
}

// planStored returns the commands for a keyspace that the nodes store, and when to plan it again; zero for never. It reads
// the newest state, because the plans that this pass has made for other keyspaces break the ties.
func (c *Coordinator) planStored(name string, term uint64, capacity func() *Capacity) (commands []fsm.Command, wake time.Time) {
	s := c.cluster.State()
	k, exists := s.Keyspaces.Get(name)
	if !exists || k.HasOwners() {
		return nil, wake
	}

	plans, wake := c.planReplicas(s, k, capacity)
	for part := range slices.Chunk(plans, plansAtOnce) {
		commands = append(commands, fsm.PlanReplicas{Term: term, Keyspace: k.Name, Plans: part})
	}
	return commands, wake
}

// planOwners returns the commands for a keyspace with owners, and when to plan it again; zero for never.
func (c *Coordinator) planOwners(s *fsm.State, k *fsm.Keyspace, term uint64, since time.Time, verdicts map[string]ownership.Verdict, loads *loadWatch) (commands []fsm.Command, wake time.Time) {
	now := c.cluster.Now()
	p := planner{s: s, k: k, now: now, since: since, verdicts: verdicts, demand: loads.demandOf(s, k, now), newest: c.cluster.State()}
	plans, wake := p.plan()
	for part := range slices.Chunk(plans, plansAtOnce) {
		commands = append(commands, fsm.PlanShards{Term: term, Keyspace: k.Name, Generation: k.Generation, Plans: part})
	}
	if !k.IsResharding() {
		return commands, wake
	}

	due := SwitchTime(s, k, since)
	if !now.Before(due) {
		commands = append(commands, fsm.SwitchLayout{Keyspace: k.Name, Generation: k.Reshard.Generation})
	} else if wake.IsZero() || due.Before(wake) {
		wake = due
	}
	return commands, wake
}

// wait returns after a time, at news, when durable keys have lost their owner, or soon after something else has changed
// that a plan depends on.
func (c *Coordinator) wait(ctx context.Context, s *fsm.State, most time.Duration, news <-chan struct{}) {
	until, cancel := context.WithTimeout(ctx, most)
	var listener sync.WaitGroup
	defer listener.Wait()
	defer cancel()
	listener.Go(func() {
		select {
		case <-news:
			cancel()
		case <-until.Done():
		}
	})

	matters := mattersToStores
	for _, k := range s.Keyspaces.All() {
		if k.HasOwners() {
			matters = mattersToOwners
		}
	}

	isUrgent := func(change fsm.Change) bool { return isLossOfDurableOwner(s, change) }
	startDebounce := sync.OnceFunc(func() {
		listener.Go(func() {
			async.Sleep(until, debounce)
			cancel()
		})
	})

	for set, err := range c.cluster.Watch(until, s.Index()) {
		switch {
		case err != nil || set.Reset:
			async.Sleep(until, debounce)
			return
		case until.Err() != nil || slices.ContainsFunc(set.Changes, isUrgent):
			return
		case slices.ContainsFunc(set.Changes, matters):
			startDebounce()
		}
	}
}

// mattersToStores reports whether a change can alter the plan of a keyspace that the nodes store.
func mattersToStores(c fsm.Change) bool {
	return c.Table == fsm.TableKeyspaces || c.Table == fsm.TableNodes || c.Table == fsm.TableStores
}

// mattersToOwners is the same where there are also keyspaces that instances own. Those move with a traffic split and a rollout, too.
func mattersToOwners(c fsm.Change) bool {
	return mattersToStores(c) || c.Table == fsm.TableRollouts || c.Table == fsm.TableShards || c.Table == fsm.TableInstances || c.Table == fsm.TableServiceIndexes
}
