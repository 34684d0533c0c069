package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

const (
	// reshardTime is how long a reshard, or any other step of the run, may take in spite of its faults.
	reshardTime = 3 * time.Minute
	reshardPoll = 20 * time.Millisecond
	// spareReshards is how many more reshards than aims a run may take, because an aim is missed if its victim is down already.
	spareReshards = 30
)

// ReshardOptions configures a run of [RunReshards].
type ReshardOptions struct {
	Seed  uint64
	Nodes int
	// Changes is how many changes of the layout are made at least.
	Changes int
	// Aims are the faults, one for each reshard. The run goes on until each has hit.
	Aims []Aim
	// Harsh adds slow disks and a slow or lossy network, and keeps some victims down during the next reshards.
	Harsh bool
	// Bug is one of [ReshardBugs], or none.
	Bug     Bug
	Verbose func(line string)
}

// ReshardStats counts what has happened in runs of [RunReshards].
type ReshardStats struct {
	// Changed counts the completed changes by their names in [LayoutChanges], and Hits the faults by their aims.
	Changed map[string]int
	Hits    map[Aim]int
	// Aborted counts reshards, and LateSwitches the switches that were refused because their holds had ended.
	Aborted, LateSwitches int
	// OldRevisions counts the accepted writes whose condition was a revision from an earlier layout.
	OldRevisions int
}

func (s *ReshardStats) add(o ReshardStats) {
	s.Changed = addCounts(s.Changed, o.Changed)
	s.Hits = addCounts(s.Hits, o.Hits)
	s.Aborted += o.Aborted
	s.LateSwitches += o.LateSwitches
	s.OldRevisions += o.OldRevisions
}

func addCounts[K comparable](sum, more map[K]int) map[K]int {
	if sum == nil {
		sum = map[K]int{}
	}
	for key, n := range more {
		sum[key] += n
	}
	return sum
}

// reshardRun is a cluster with one keyspace, whose layout changes again and again.
type reshardRun struct {
	w      *World
	opt    ReshardOptions
	rng    *rand.Rand // of the goroutine that makes the tour
	faults *reshardFaults
	ledger *reshardLedger
}

// RunReshards simulates a keyspace that is resharded under its clients, like [Run].
func RunReshards(o ReshardOptions) *Report {
	w := newWorld(Options{Seed: o.Seed, Nodes: o.Nodes, Bug: o.Bug, Verbose: o.Verbose})
	defer os.RemoveAll(w.dir) //nolint:errcheck // it is a temporary one

	r := &reshardRun{w: w, opt: o, rng: w.newRand(6000), faults: newReshardFaults(w, o), ledger: newReshardLedger(w)}
	w.customize = r.customize
	for range o.Nodes {
		w.addMachine(false)
	}

	ctx, cancel := context.WithCancel(context.Background())
	var checking sync.WaitGroup
	checking.Go(func() { w.checker.run(ctx) })
	if err := r.run(ctx); err != nil {
		w.violate("liveness", "%v", err)
	}

	cancel()
	checking.Wait()
	return w.finish(nil)
}

func (w *World) countReshards(more ReshardStats) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stats.Reshards.add(more)
}

func (r *reshardRun) customize(m *machine, _ *config.Config, env *node.Environment) {
	_, epoch := m.process()
	env.AuditDir = ""
	env.WrapStore = func(c store.Cluster) store.Cluster {
		return &steppedStore{Cluster: plantInStore(c, r.opt.Bug), run: r, m: m, epoch: epoch}
	}
}

func (r *reshardRun) run(ctx context.Context) error {
	if err := r.setUp(ctx); err != nil {
		return fmt.Errorf("the cluster could not be set up: %w", err)
	}
	if err := r.runLoad(ctx); err != nil || r.w.hasViolations() {
		return err
	}

	if err := r.awaitCleanUp(ctx); err != nil {
		return err
	}

	r.w.injectFaults(ctx, []Fault{{Kind: PowerAll}}) // the logs must not bring back what was deleted
	if err := r.awaitCleanUp(ctx); err != nil {
		return fmt.Errorf("after a power failure: %w", err)
	}

	r.w.finalKeyReads()
	r.w.finalPairReads()
	r.w.checker.verifyAll()
	return r.ledger.verify(ctx)
}

func (r *reshardRun) setUp(ctx context.Context) error {
	r.w.netFaults.apply()
	r.w.startAll(ctx)

	ctx, cancel := context.WithTimeout(ctx, setupTime)
	defer cancel()
	if err := r.w.createKeyspace(ctx); err != nil {
		return err
	}
	if err := r.awaitCleanUp(ctx); err != nil {
		return err
	}
	return r.ledger.fill(ctx)
}

// runLoad runs the clients for as long as the tour takes.
func (r *reshardRun) runLoad(ctx context.Context) error {
	load, cancel := context.WithCancel(ctx)
	var clients sync.WaitGroup
	defer clients.Wait()
	defer cancel()
	defer r.faults.end()

	for k := range keyClients {
		clients.Go(func() { r.w.newKeyClient(k).run(load) })
	}
	for k := range transactionClients {
		clients.Go(func() { r.w.runTransactions(load, k) })
	}
	clients.Go(func() { r.ledger.run(load) })
	if r.opt.Harsh {
		clients.Go(func() { r.w.slowDown(load) })
	}
	return r.tour(ctx)
}

// tour changes the layout until all is done that the options ask for, or a check has failed.
func (r *reshardRun) tour(ctx context.Context) error {
	tour := layoutTour()
	changes := 0

	for attempt := 0; changes < r.opt.Changes || len(r.faults.missing()) > 0; attempt++ {
		if attempt == 2*(r.opt.Changes+len(r.opt.Aims))+spareReshards {
			return fmt.Errorf("%d reshards made %d changes, and never hit %v", attempt, changes, r.faults.missing())
		}

		change := tour[changes%len(tour)]
		isChanged, err := r.attempt(ctx, change)
		if err != nil {
			return fmt.Errorf("%s: %w", change.name, err)
		}
		if isChanged {
			changes++
			r.w.countReshards(ReshardStats{Changed: map[string]int{change.name: 1}})
		} else {
			r.w.countReshards(ReshardStats{Aborted: 1})
		}

		_ = pause(ctx, between(r.rng, time.Millisecond, 500*time.Millisecond))
		if err := r.ledger.verify(ctx); err != nil || r.w.hasViolations() {
			return err
		}
		r.faults.recover()
	}
	return nil
}

// attempt makes one change under the next fault, and reports false if it was aborted.
func (r *reshardRun) attempt(ctx context.Context, change layoutChange) (isChanged bool, err error) {
	r.w.log.add("reshard", change.name)
	before := r.w.resharded()
	if change.isSplit {
		return true, r.w.retry(ctx, func(ctx context.Context, s *store.Store) error {
			_, err := s.Split(ctx, keyspace, change.to.Shards)
			return err
		})
	}

	r.faults.arm()
	defer r.faults.disarm()
	err = r.w.retry(ctx, func(ctx context.Context, s *store.Store) error {
		k := r.w.resharded()
		if hasBegunSince(k, before) { // an earlier try had an unknown outcome
			return nil
		}
		_, err := s.BeginReshard(ctx, k, change.to)
		return err
	})
	if err != nil {
		return false, fmt.Errorf("the reshard does not begin: %w", err)
	}

	after, err := r.awaitEnd(ctx, before)
	if err != nil || after.Reshard.State == fsm.ReshardAborted {
		return false, err
	}
	if !after.Layout().Equal(change.to) || (change.keepsShards && len(after.Kept) == 0) {
		r.w.violate("a reshard gives its layout", "%s has led to %+v, and kept %v", change.name, after.Layout(), after.Kept)
	}
	return true, nil
}

// hasBegunSince reports whether a reshard has begun after an earlier row. The row also changes when a pause is recorded.
func hasBegunSince(k, before *fsm.Keyspace) bool {
	return k.Reshard != nil && k.Reshard.Generation > before.Revision
}

// awaitEnd returns the keyspace once the reshard that followed an earlier row has ended.
func (r *reshardRun) awaitEnd(ctx context.Context, before *fsm.Keyspace) (*fsm.Keyspace, error) {
	ctx, cancel := context.WithTimeout(ctx, reshardTime)
	defer cancel()

	for pause(ctx, reshardPoll) == nil {
		k := r.w.resharded()
		if !hasBegunSince(k, before) || k.IsResharding() {
			continue
		}

		if k.Reshard.State == fsm.ReshardAborted && k.Reshard.Reason != abortReason {
			r.w.violate("every reshard ends", "it was aborted unasked: %s", k.Reshard.Reason)
		}
		return k, nil
	}
	return nil, fmt.Errorf("every reshard ends: this one has taken %s; %s", reshardTime, r.w.describeReshard())
}

// describeReshard returns the progress and the shards of the reshard under way.
func (w *World) describeReshard() string {
	s := w.committedState()
	k, _ := s.Keyspaces.Get(keyspace)
	layout, exists := s.ReshardTarget(k)
	if !exists {
		return "none is under way"
	}

	var progress store.ReshardProgress
	_ = w.retry(context.Background(), func(ctx context.Context, st *store.Store) error {
		progress, _ = st.ReshardProgress(ctx, s, k)
		return nil
	})
	return fmt.Sprintf("%+v; unchanged %v; old shards %+v; new shards %+v", progress, k.Reshard.Unchanged, s.ReplicasOf(keyspace), s.ReplicasOf(layout.Name))
}

// resharded returns the newest committed row of the keyspace.
func (w *World) resharded() *fsm.Keyspace {
	k, _ := w.committedState().Keyspaces.Get(keyspace)
	return k
}

// retry calls the stores of the running nodes in turn, until one succeeds.
func (w *World) retry(ctx context.Context, call func(context.Context, *store.Store) error) error {
	ctx, cancel := context.WithTimeout(ctx, reshardTime)
	defer cancel()

	err := errors.New("no node runs")
	machines := w.allMachines()
	for turn := rand.IntN(len(machines)); ctx.Err() == nil; turn++ {
		m := machines[turn%len(machines)]
		if s, epoch := m.store(); s != nil {
			try, cancel := context.WithTimeout(ctx, opTimeout)
			err = call(try, s)
			cancel()
			if err == nil && m.sameProcess(epoch) {
				return nil
			}
		}
		_ = pause(ctx, 100*time.Millisecond)
	}
	return errors.Join(err, ctx.Err())
}

// store returns the running node's store, or nil, and the epoch of its process.
func (m *machine) store() (*store.Store, int) {
	keys, epoch := m.keys()
	s, _ := keys.(*store.Store)
	return s, epoch
}

// awaitCleanUp waits until the shards are where they should be, and nothing is left of other layouts.
func (r *reshardRun) awaitCleanUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, reshardTime)
	defer cancel()

	var why []string
	say := func(format string, args ...any) { why = append(why, fmt.Sprintf(format, args...)) }
	for pause(ctx, convergeEvery) == nil {
		why = nil
		_, s := agreedState(r.w.allMachines(), say)
		if len(why) == 0 {
			r.w.notConvergedShards(s, say)
			r.w.findLeftovers(s, say)
		}
		if len(why) == 0 {
			return nil
		}
	}
	return fmt.Errorf("nothing is left behind: %s", strings.Join(why, "; "))
}

// findLeftovers reports staged keyspaces, rows of other shards, and memory beyond the replicas of the present shards.
func (w *World) findLeftovers(s *fsm.State, say func(string, ...any)) {
	k, exists := s.Keyspaces.Get(keyspace)
	if !exists || s.Keyspaces.Len() != 1 {
		say("there are %d keyspaces", s.Keyspaces.Len())
		return
	}

	shards := 0
	for _, row := range s.Replicas.All() {
		shards += len(row.Shards)
	}
	if shards != k.Shards {
		say("the state has %d shards, the keyspace %d", shards, k.Shards)
	}

	var held, oneCopy int64
	for _, m := range w.allMachines() {
		if st, _ := m.store(); st != nil {
			own, led := st.LocalUsage()
			held += own.Bytes - own.Tombstones
			oneCopy += led[keyspace].Bytes
		}
	}
	if held != oneCopy*int64(k.Replicas) {
		say("the stores hold %d bytes, for %d copies of %d", held, k.Replicas, oneCopy)
	}
}
