package sim

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

// Damage is what a power cut does to the store of one machine, whose disk has lied about its syncs.
type Damage string

// The kinds of damage. The records that are left look like a complete log.
const (
	ZeroedSectors Damage = "zeroed-sectors" // the last 4 to 16 KiB
	LostSegment   Damage = "lost-segment"   // up to all records, also those that say whose disk it is
	OldSnapshot   Damage = "old-snapshot"   // all records since a moment while the node ran
)

// Damages lists the kinds of damage.
func Damages() []Damage { return []Damage{ZeroedSectors, LostSegment, OldSnapshot} }

const (
	powerCutWriters = 3
	keysPerWriter   = 24
	// maxBootDelay is by how much the machines' starts differ. It is below the time for which a shard waits for a second replica.
	maxBootDelay = 8 * time.Second
)

// cutWriter puts and deletes its own keys, one at a time.
type cutWriter struct {
	w   *World
	num int
	// allowed has the values that each key may have: the last acknowledged one, and later ones of unknown outcome. "" is none.
	allowed map[string][]string
}

func (c *cutWriter) run(ctx context.Context) {
	rng := c.w.newRand(7100 + uint64(c.num))
	for n := 0; pause(ctx, time.Duration(1+rng.IntN(40))*time.Millisecond) == nil; n++ {
		machines := c.w.allMachines()
		m := machines[rng.IntN(len(machines))]
		key, value := fmt.Sprintf("cut-%d-%d", c.num, rng.IntN(keysPerWriter)), strconv.Itoa(n)
		if rng.IntN(8) == 0 {
			value = ""
		}

		if _, has := c.allowed[key]; !has {
			c.allowed[key] = []string{""}
		}
		if c.write(m, key, value) {
			c.allowed[key] = nil
		}
		c.allowed[key] = append(c.allowed[key], value)
	}
}

func (c *cutWriter) write(m *machine, key, value string) (isAcknowledged bool) {
	keys, epoch := m.keys()
	if keys == nil {
		return false
	}

	ctx, cancel := context.WithTimeout(context.Background(), keyTimeout)
	defer cancel()
	var err error
	if value == "" {
		_, err = keys.Delete(ctx, keyspace, key, nil)
	} else {
		_, err = keys.Put(ctx, keyspace, key, []byte(value), 0, nil)
	}
	return err == nil && m.sameProcess(epoch)
}

// verify reads each key through a machine.
func (c *cutWriter) verify(ctx context.Context, m *machine) {
	keys, _ := m.keys()
	for _, key := range slices.Sorted(maps.Keys(c.allowed)) {
		try, cancel := context.WithTimeout(ctx, time.Minute)
		v, err := keys.Get(try, keyspace, key)
		cancel()
		if err != nil {
			c.w.violate("keys are served", "%s after the power cut: %v", key, err)
			return
		}
		if !slices.Contains(c.allowed[key], string(v.Value)) {
			c.w.violate("keys survive a power cut", "%s is %q, and should be one of %q", key, v.Value, c.allowed[key])
		}
	}
}

// runPowerCut writes keys, cuts the power of all machines, damages the store of one, and starts them in any order.
func (w *World) runPowerCut(ctx context.Context) {
	rng := w.newRand(7000)
	k := fsm.Keyspace{Name: keyspace, Shards: keyspaceShards, Replicas: []int{3, 3, 2}[rng.IntN(3)]}
	setup, cancel := context.WithTimeout(ctx, setupTime)
	defer cancel()
	if w.awaitNewestLevel(setup) != nil || w.proposeUntilApplied(setup, "setup-keyspace", fsm.PutKeyspace{Keyspace: k}) != nil || !w.awaitShards(ctx) {
		w.violate("liveness", "the keyspace could not be created")
		return
	}

	machines := w.allMachines()
	victim := machines[rng.IntN(len(machines))]
	load, stop := context.WithCancel(ctx)
	defer stop()
	var writers []*cutWriter
	var writing sync.WaitGroup
	for num := range powerCutWriters {
		c := &cutWriter{w: w, num: num, allowed: map[string][]string{}}
		writers = append(writers, c)
		writing.Go(func() { c.run(load) })
	}

	_ = pause(ctx, time.Duration(rng.IntN(1000))*time.Millisecond)
	snapshot := victim.disk.recordCount()
	_ = pause(ctx, time.Duration(500+rng.IntN(1500))*time.Millisecond)
	if rng.IntN(3) == 0 { // the cut finds the shards idle
		stop()
		_ = pause(ctx, 2*time.Second)
	}

	var wg sync.WaitGroup
	for _, m := range machines {
		wg.Go(func() { m.crash(true) })
	}
	wg.Wait()

	lost := victim.disk.damageRecords(w.opt.PowerCut, snapshot, rng)
	w.log.add("fault", fmt.Sprintf("all machines lose power; %s: the store of %s loses %d records", w.opt.PowerCut, victim.name, lost))
	if rng.IntN(2) == 0 { // else the writes go on while the machines return
		stop()
	}
	for _, m := range machines {
		delay := time.Duration(rng.IntN(2)) * time.Duration(rng.Int64N(int64(maxBootDelay)))
		wg.Go(func() {
			_ = pause(ctx, delay)
			m.start(ctx)
		})
	}
	wg.Wait()
	stop()
	writing.Wait()

	for _, c := range writers {
		c.verify(ctx, machines[c.num%len(machines)])
	}
	if !w.awaitShards(ctx) {
		w.violate("liveness", "the shards have not settled after the power cut")
	}
	w.checkFaults(ctx, victim)
}

// awaitShards reports whether all shards get where they should be.
func (w *World) awaitShards(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, w.opt.ConvergeWithin)
	defer cancel()
	for pause(ctx, convergeEvery) == nil {
		s := w.committedState()
		rows := s.ReplicasOf(keyspace)
		isSettled := len(rows) > 0 && !slices.ContainsFunc(rows, func(r fsm.Replicas) bool { return len(r.Target) < 2 })
		if isSettled {
			w.notConvergedShards(s, func(string, ...any) { isSettled = false })
		}
		if isSettled {
			return true
		}
	}
	return false
}

// checkFaults checks that no store but the damaged one reports lost writes, and that no replica went unchecked or differs.
func (w *World) checkFaults(ctx context.Context, victim *machine) {
	_ = pause(ctx, 2*time.Second) // the stores look once a second
	for _, m := range w.liveMachines() {
		keys, _ := m.keys()
		for _, f := range keys.(*store.Store).Faults() {
			if f.Kind == store.FaultLostWrites && m == victim {
				w.stats.RepairedReplicas += len(f.Shards)
			} else {
				w.violate("only the bad disk is named", "%s reports %+v", m.name, f)
			}
		}
	}
}

func (d *Disk) recordCount() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.records.list)
}

// damageRecords takes the newest records from the store, and returns how many. The old snapshot has so many records.
func (d *Disk) damageRecords(damage Damage, snapshot int, rng *rand.Rand) (lost int) {
	d.mu.Lock()
	defer d.mu.Unlock()

	r := &d.records
	keep := len(r.list)
	switch damage {
	case ZeroedSectors:
		for bytes := (1 + rng.IntN(4)) << 12; bytes > 0 && keep > 1; keep-- {
			bytes -= recordFraming + len(r.list[keep-1])
		}
	case LostSegment:
		keep = max(0, rng.IntN(keep)-keep/8)
	case OldSnapshot:
		keep = snapshot
	}

	lost = len(r.list) - keep
	r.truncate(keep)
	return lost
}

// recordFraming is about how many bytes a real log adds to each record.
const recordFraming = 64

// selfVouching removes the check of replicas from the disk: every other store seems to have nothing.
type selfVouching struct{ store.Cluster }

// Call implements [store.Cluster].
func (b selfVouching) Call(ctx context.Context, node, method string, req []byte) ([]byte, error) {
	if method == "shard-holds" {
		return []byte("[]"), nil
	}
	return b.Cluster.Call(ctx, node, method, req)
}
