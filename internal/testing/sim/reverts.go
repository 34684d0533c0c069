package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/cluster/safeguard"
	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/fsm"
)

// Revert is a run of three voters. One is away for a time, then all lose power, and the disk of another one is reverted.
// A cluster may lose committed entries in it, so it has checks of its own in the place of those of the log.
type Revert struct {
	Seed uint64
	// IsLate starts the third voter, which has missed nothing, after the two others have elected a leader.
	IsLate bool
	// KeepsDisks makes it an ordinary power cut.
	KeepsDisks bool
	// IsMultiWriter uses a multi-writer keyspace, whose replicas must lose nothing. It needs IsLate.
	IsMultiWriter bool
	// EveryValue is as in [Options].
	EveryValue bool
	// Omit leaves checks out of the nodes.
	Omit safeguard.Set
	// Verbose is as in [Options].
	Verbose func(line string)
}

// RevertStats counts what the runs of a [Revert] have had to give up.
type RevertStats struct {
	// Changes of the state and Keys were acknowledged, and are undone.
	Changes, Keys int
}

const (
	// laterKeyspace is created while a voter is away.
	laterKeyspace = "later"
	// togetherWithin is by how much starts differ that count as one. It is below the voters' wait for each other.
	togetherWithin = 2 * time.Second
	// minLateness is above that wait.
	minLateness = 8 * time.Second
)

// revertRun is one [Revert] in its world.
type revertRun struct {
	Revert
	w   *World
	rng *rand.Rand
	// victim has the disk that is reverted, away misses changes, and witness has them all.
	victim, away, witness *machine
	ledger                *revertLedger
}

// Run simulates the cluster and returns the outcome, like [Run].
func (o Revert) Run() *Report {
	w := newWorld(Options{Seed: o.Seed, Nodes: 3, Clients: NoClients, Faults: []FaultKind{}, EveryValue: o.EveryValue, Verbose: o.Verbose}.withDefaults())
	defer os.RemoveAll(w.dir) //nolint:errcheck // it is a temporary one
	w.customize = func(m *machine, _ *config.Config, env *node.Environment) {
		env.SetAsideDir, env.Omit = m.setAsideDir(), o.Omit
	}
	for range w.opt.Nodes {
		w.addMachine(false).disk.Observe(nil)
	}

	r := &revertRun{Revert: o, w: w, rng: w.newRand(7200), ledger: newRevertLedger(w)}
	roles := r.rng.Perm(w.opt.Nodes)
	r.victim, r.away, r.witness = w.machines[roles[0]], w.machines[roles[1]], w.machines[roles[2]]

	ctx, cancel := context.WithCancel(context.Background())
	w.startAll(ctx)
	if o.IsMultiWriter {
		r.runMultiWriter(ctx)
	} else {
		r.run(ctx)
	}
	cancel()
	return w.finish(nil)
}

func (m *machine) setAsideDir() string { return filepath.Join(m.w.dir, m.name+".set-aside") }

func (r *revertRun) run(ctx context.Context) {
	replicas := []int{3, 3, 2}[r.rng.IntN(3)]
	if !r.create(ctx, keyspace, replicas) || !r.settle(ctx) {
		r.w.violate("liveness", "the keyspace could not be created")
		return
	}

	stop := r.ledger.write(ctx, "before")
	images := r.liveUntilPowerCut(ctx)
	stop()

	if !r.KeepsDisks {
		n := r.rng.IntN(len(images))
		r.victim.disk.Revert(images[n])
		r.w.log.add("fault", fmt.Sprintf("the disk of %s is reverted to image %d of %d", r.victim.name, n+1, len(images)))
	}

	stop = r.ledger.write(ctx, "after")
	r.restart(ctx)
	r.wait(ctx, time.Second, 3*time.Second)
	stop()

	if !r.settle(ctx) {
		r.w.violate("liveness", "the cluster has not settled after the power cut: %v", r.unsettled())
		return
	}
	r.check(ctx)
}

// liveUntilPowerCut takes a voter away, changes keyspaces, and cuts the power. It returns images of the victim's disk from all that time.
func (r *revertRun) liveUntilPowerCut(ctx context.Context) (images []DiskImage) {
	watching, stop := context.WithCancel(ctx)
	var imaging sync.WaitGroup
	imaging.Go(func() {
		rng := r.w.newRand(7201)
		for ok := true; ok; ok = pause(watching, time.Duration(rng.Int64N(int64(time.Second)))) == nil {
			images = append(images, r.victim.disk.Image())
			r.w.log.add("fault", fmt.Sprintf("image %d is taken", len(images)))
		}
	})

	r.wait(ctx, 500*time.Millisecond, 3*time.Second)
	r.w.log.add("fault", r.away.name+" loses power")
	r.away.crash(true)
	r.wait(ctx, time.Second, []time.Duration{3 * time.Second, 14 * time.Second}[r.rng.IntN(2)])

	switch r.rng.IntN(6) {
	case 0, 1:
		r.create(ctx, laterKeyspace, 2)
	case 2:
		r.split(ctx)
	case 3:
		r.w.log.add("fault", r.victim.name+" restarts")
		r.victim.crash(false)
		r.victim.start(ctx)
	case 4:
		r.away.start(ctx)
	}
	r.wait(ctx, 500*time.Millisecond, 3*time.Second)

	stop()
	imaging.Wait()
	r.w.log.add("fault", "all machines lose power")
	var crashing sync.WaitGroup
	for _, m := range r.w.machines {
		crashing.Go(func() { m.crash(true) })
	}
	crashing.Wait()
	return images
}

// restart starts all machines, in any order.
func (r *revertRun) restart(ctx context.Context) {
	var wg sync.WaitGroup
	for _, m := range r.w.machines {
		delay := r.between(0, togetherWithin)
		if r.IsLate && m == r.witness {
			delay = r.between(minLateness, 4*minLateness)
		}
		wg.Go(func() {
			_ = pause(ctx, delay)
			m.start(ctx)
		})
	}
	wg.Wait()
}

func (r *revertRun) between(least, most time.Duration) time.Duration {
	return least + time.Duration(r.rng.Int64N(int64(most-least)))
}

func (r *revertRun) wait(ctx context.Context, least, most time.Duration) {
	_ = pause(ctx, r.between(least, most))
}

func (r *revertRun) create(ctx context.Context, name string, replicas int) (isCreated bool) {
	ctx, cancel := context.WithTimeout(ctx, setupTime)
	defer cancel()

	k := fsm.Keyspace{Name: name, Shards: keyspaceShards, Replicas: replicas}
	return r.w.awaitNewestLevel(ctx) == nil && r.w.proposeUntilApplied(ctx, "create-"+name, fsm.PutKeyspace{Keyspace: k}) == nil
}

func (r *revertRun) split(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, opTimeout)
	defer cancel()

	keys, _ := r.witness.keys()
	_, err := keys.Split(ctx, keyspace, 2*keyspaceShards)
	r.w.log.add("fault", fmt.Sprintf("the shards are split: %v", err))
}

// newestState returns the state of the running node that has applied most.
func (w *World) newestState() *fsm.State {
	newest := fsm.NewState()
	for _, m := range w.allMachines() {
		if c, _ := m.process(); c != nil && c.State().Index() > newest.Index() {
			newest = c.State()
		}
	}
	return newest
}

// settle reports whether all nodes come to agree, and all shards get where they should be.
func (r *revertRun) settle(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, r.w.opt.ConvergeWithin)
	defer cancel()

	for pause(ctx, convergeEvery) == nil {
		if len(r.unsettled()) == 0 {
			return true
		}
		r.recoverShards(ctx)
	}
	return false
}

func (r *revertRun) unsettled() (why []string) {
	say := func(format string, args ...any) { why = append(why, fmt.Sprintf(format, args...)) }
	_, s := agreedState(r.w.machines, say)
	if len(why) > 0 {
		return why
	}

	if slices.ContainsFunc(s.ReplicasOf(keyspace), func(row fsm.Replicas) bool { return len(row.Target) < 2 }) {
		say("a shard is planned for fewer than two nodes")
		return why
	}
	r.w.notConvergedShards(s, say)
	return why
}

// recoverShards does what status asks of an operator when the reverted disk was the only one in sync, and is a new store now.
func (r *revertRun) recoverShards(ctx context.Context) {
	s := r.w.newestState()
	for name := range s.Keyspaces.All() {
		keys, _ := r.witness.keys()
		isLeaderless := func(row fsm.Replicas) bool { return row.Epoch != 0 && row.Leader == 0 }
		if keys == nil || !slices.ContainsFunc(s.ReplicasOf(name), isLeaderless) {
			continue
		}

		try, cancel := context.WithTimeout(ctx, opTimeout)
		recovery, err := keys.Recover(try, name, true) // the old store cannot respond
		cancel()
		r.w.log.add("operator", fmt.Sprintf("recovers %d shards of %s: %v", recovery.Shards, name, err))
	}
}
