package sim

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

// The faults of reads. They are not among the [FaultKinds], because they need [Options.BadDisks].
const (
	SlowReads    FaultKind = "slow reads"
	FailingReads FaultKind = "failing reads"
	FlippedBits  FaultKind = "flipped bits"
)

// ValueFaults lists the faults for a run with [Options.BadDisks]. Those that it has twice are drawn twice as often.
func ValueFaults() []FaultKind {
	return []FaultKind{
		SlowReads, SlowReads, FailingReads, FailingReads, FlippedBits, FlippedBits,
		FullDisk, SlowDisk, StallDisk, KillNode, PowerNode, PowerAll, Isolate,
	}
}

const (
	onlyBadDiskIsNamed = "only the bad disk is named"
	// slowestRead is above the time after which a store asks another replica.
	slowestRead = 4 * time.Second
	maxFlips    = 8
)

// badDisks is a run in which the reads of all disks are slow or fail for a time. Only the victim's disk loses data, so that
// nothing excuses a lost value.
type badDisks struct {
	w      *World
	ledger *valueLedger
}

func newBadDisks(w *World) *badDisks { return &badDisks{w: w, ledger: newValueLedger(w)} }

func (b *badDisks) victim() *machine {
	return b.w.allMachines()[b.w.newRand(7401).IntN(b.w.opt.Nodes)]
}

func (b *badDisks) customize(m *machine, env *node.Environment) {
	env.StoreDirectory = storeDirectory{m}
	env.WrapStore = func(c store.Cluster) store.Cluster { return countingFetches{c, m.disk} }
}

// degradeReads makes the reads of one disk slow or fail, or flips bits on the victim's disk.
func (i *injection) degradeReads() {
	if i.f.Kind == FlippedBits {
		victim := i.w.badDisks.victim()
		i.note("%s", victim.name)
		for range 1 + i.rng.IntN(maxFlips) {
			victim.disk.flipBit(i.rng)
		}
		return
	}

	m := i.target(false)
	if m == nil {
		return
	}
	if i.f.Kind == SlowReads {
		m.disk.setReadLatency(between(i.rng, time.Millisecond, []time.Duration{100 * time.Millisecond, slowestRead}[i.rng.IntN(2)]))
		i.hold()
		m.disk.setReadLatency(0)
		return
	}
	m.disk.setFailsReads(true)
	i.hold()
	m.disk.setFailsReads(false)
}

// cutPower cuts the power of all machines under writes, and damages the victim's store. Every store then replays what its
// cleaner has left.
func (b *badDisks) cutPower(ctx context.Context) {
	rng, victim := b.w.newRand(7402), b.victim()
	load, stop := context.WithCancel(ctx)
	var writing sync.WaitGroup
	defer writing.Wait()
	defer stop()
	writing.Go(func() { b.ledger.run(load, 7600) })

	image := victim.disk.Image()
	_ = pause(ctx, between(rng, time.Second, 5*time.Second))
	b.checkFaults(false)

	var wg sync.WaitGroup
	for _, m := range b.w.allMachines() {
		wg.Go(func() { m.crash(true) })
	}
	wg.Wait()

	b.w.log.add("fault", fmt.Sprintf("all machines lose power; %s in the store of %s", b.w.opt.BadDisks, victim.name))
	if b.w.opt.BadDisks == OldSnapshot {
		victim.disk.RevertStore(image)
	} else if victim.disk.recordCount() > 0 {
		victim.disk.damageRecords(b.w.opt.BadDisks, 0, rng)
	}

	for _, m := range b.w.allMachines() {
		delay := between(rng, 0, togetherWithin)
		wg.Go(func() {
			_ = pause(ctx, delay)
			m.start(ctx)
		})
	}
	wg.Wait()
}

// finish reads all values from all replicas, once the cluster has converged.
func (b *badDisks) finish(ctx context.Context) {
	_ = pause(ctx, opTimeout)
	b.ledger.verify(ctx)
	_ = pause(ctx, 2*time.Second) // the stores look for faults once a second
	b.checkFaults(true)
}

// checkFaults checks that no store but the victim's has lost writes, and that no replicas differ. Otherwise the repair of a
// replica would hide that its own store has lost a value.
func (b *badDisks) checkFaults(isHealed bool) {
	for _, m := range b.w.allMachines() {
		s, _ := m.store()
		if s == nil {
			continue
		}

		for _, f := range s.Faults() {
			isExcused := f.Kind == store.FaultBadValue
			switch f.Kind {
			case store.FaultLostWrites:
				isExcused = m == b.victim()
			case store.FaultLostValue, store.FaultWaiting:
				isExcused = !isHealed
			}
			if !isExcused {
				b.w.violate(onlyBadDiskIsNamed, "%s reports %+v", m.name, f)
			}
		}
	}
}

// storeDirectory implements [store.Directory]. It has no files, so a damaged store can only be set aside.
type storeDirectory struct{ m *machine }

func (storeDirectory) Path() string { return "/sim/store" }

func (storeDirectory) IsDamage(err error) bool { return errors.Is(err, errFlipped) }

func (storeDirectory) Correct(context.Context) (int, error) { return 0, nil }

func (storeDirectory) OpenRemains() (store.DamagedLog, error) { return nil, errors.ErrUnsupported }

func (storeDirectory) Stage() (store.StagedLog, error) { return nil, errors.ErrUnsupported }

func (storeDirectory) Install() (string, error) { return "", errors.ErrUnsupported }

func (storeDirectory) Resume() error { return nil }

func (storeDirectory) DiscardStaged() error { return nil }

func (s storeDirectory) SetAside() (string, error) {
	if s.m != s.m.w.badDisks.victim() {
		s.m.w.violate(onlyBadDiskIsNamed, "%s replaces its store, and its disk has lost nothing", s.m.name)
	}

	d := s.m.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	d.records = records{}
	d.counts.ReplacedStores++
	return s.Path() + ".damaged", nil
}

// countingFetches counts the values that other stores return in the place of a disk.
type countingFetches struct {
	store.Cluster
	disk *Disk
}

// Call implements [store.Cluster].
func (c countingFetches) Call(ctx context.Context, node, method string, req []byte) ([]byte, error) {
	response, err := c.Cluster.Call(ctx, node, method, req)
	if method == "shard-value" && err == nil && len(response) > len("null") {
		c.disk.mu.Lock()
		defer c.disk.mu.Unlock()
		c.disk.counts.Fetched++
	}
	return response, err
}
