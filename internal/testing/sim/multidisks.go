package sim

import (
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/sharding/multi"
)

const (
	multiDiskKeys = 24
	// multiDiskShards is low, so that each replica of each shard takes writes.
	multiDiskShards = 3
	// forgetTime is long enough for all replicas to forget a deletion.
	forgetTime = 35 * time.Second
	// exchangeTime is how long replicas that reach each other may take to agree.
	exchangeTime = 30 * time.Second
)

// multiDisks is a run in which one disk of a multi-writer keyspace loses writes. Its client makes one write at a time, so the last
// one of each key must win.
type multiDisks struct {
	w   *World
	rng *rand.Rand
	// victim has the damaged disk, absent is away for a time, and holder has all writes.
	victim, absent, holder *machine
	late                   *machine          // starts after the others; nil for none
	want                   map[string]string // "" for a deleted key
	writes                 int
	// isWorstCase takes the image before all deletions, has them forgotten, and starts all machines together. Every check is needed then.
	isWorstCase bool
	// loseHistory, unless nil, makes changes of the state that only the holder keeps. It runs last before the power cut.
	loseHistory func()
}

// runMultiDisks writes to a multi-writer keyspace on three machines, stops one, cuts the power of the others, and damages a disk.
func (w *World) runMultiDisks(ctx context.Context) {
	rng := w.newRand(7200)
	machines, order := w.allMachines(), rng.Perm(3)
	r := &multiDisks{w: w, rng: rng, victim: machines[order[0]], absent: machines[order[1]], holder: machines[order[2]]}
	r.isWorstCase = w.opt.Bug != BugNone
	if !r.isWorstCase {
		r.late = []*machine{nil, nil, r.absent, r.holder}[rng.IntN(4)]
	}
	r.run(ctx, w.awaitShards)
}

// runMultiWriter is a run of [multiDisks] in which the holder starts late, so that the two others lose the end of Raft's history.
func (r *revertRun) runMultiWriter(ctx context.Context) {
	disks := &multiDisks{w: r.w, rng: r.rng, victim: r.victim, absent: r.away, holder: r.witness, late: r.witness}
	disks.loseHistory = func() {
		if r.rng.IntN(2) == 0 { // the victim then writes as an origin of which its disk will know nothing
			r.victim.crash(false)
			r.victim.start(ctx)
			disks.writeRound(ctx, multiDiskKeys/3, r.victim, r.witness)
		}
		for n := range 3 {
			r.ledger.createTemplate(r.witness, fmt.Sprint("lost-", n))
		}
	}

	disks.run(ctx, r.settle)
	r.check(ctx)
	if r.w.stats.Reverts.Changes == 0 {
		r.w.violate("liveness", "the run has lost no history")
	}
}

// run creates the keyspace, waits for its shards with settle, and goes through the damage.
func (r *multiDisks) run(ctx context.Context, settle func(context.Context) bool) {
	w := r.w
	k := fsm.Keyspace{Name: keyspace, Shards: multiDiskShards, Replicas: 3, Replication: fsm.Multi}
	setup, cancel := context.WithTimeout(ctx, setupTime)
	defer cancel()
	if w.awaitNewestLevel(setup) != nil || w.proposeUntilApplied(setup, "setup-keyspace", fsm.PutKeyspace{Keyspace: k}) != nil || !settle(ctx) {
		w.violate("liveness", "the keyspace could not be created")
		return
	}

	r.want = map[string]string{}
	image := r.writeBeforeDamage(ctx)
	if r.loseHistory != nil {
		r.loseHistory()
	}
	r.damage(image)
	r.restart(ctx)

	if wrong := r.awaitAgreement(ctx, w.allMachines()...); wrong != "" {
		w.violate("multi-writer replicas converge", "%s", wrong)
	}
	r.checkFaults(ctx)
}

// writeBeforeDamage makes writes that reach two disks at least. It returns an image of the victim's disk from some moment between them.
func (r *multiDisks) writeBeforeDamage(ctx context.Context) (image DiskImage) {
	all := []*machine{r.victim, r.absent, r.holder}
	var steps []func()
	round := func(keys int, through ...*machine) {
		for n := range keys {
			steps = append(steps, func() { r.write(ctx, through[r.rng.IntN(len(through))], fmt.Sprint("key-", n)) })
		}
		steps = append(steps, func() { r.awaitDisks(ctx, through...) })
	}

	round(multiDiskKeys, all...)
	round(multiDiskKeys, all...)
	writing := len(steps)
	if r.isWorstCase || r.rng.IntN(8) > 0 {
		steps = append(steps, func() { _ = pause(ctx, forgetTime) })
	}
	steps = append(steps, func() {
		r.absent.crash(true)
		r.w.log.add("fault", r.absent.name+" loses power")
		_ = pause(ctx, time.Duration(r.rng.IntN(8000))*time.Millisecond)
	})
	if !r.isWorstCase && r.rng.IntN(2) == 0 {
		round(multiDiskKeys/3, r.victim, r.holder) // new writes of all keys would hide those that come back
	}

	imageAt := r.rng.IntN(len(steps))
	if r.rng.IntN(2) == 0 { // when most keys exist, and their deletions are still to come
		imageAt = writing/4 + r.rng.IntN(writing/2)
	}
	if r.isWorstCase {
		imageAt = writing / 2
	}
	for n, step := range steps {
		if n == imageAt {
			image = r.victim.disk.Image()
		}
		step()
	}
	return image
}

// writeRound writes the first keys through some machines, and waits until all of these have them.
func (r *multiDisks) writeRound(ctx context.Context, keys int, through ...*machine) {
	for n := range keys {
		r.write(ctx, through[r.rng.IntN(len(through))], fmt.Sprint("key-", n))
	}
	r.awaitDisks(ctx, through...)
}

// awaitDisks waits until the disks of some machines have all writes.
func (r *multiDisks) awaitDisks(ctx context.Context, machines ...*machine) {
	if wrong := r.awaitAgreement(ctx, machines...); wrong != "" {
		r.w.violate("liveness", "before the damage: %s", wrong)
	}
	_ = pause(ctx, time.Second)
}

func (r *multiDisks) damage(image DiskImage) {
	var wg sync.WaitGroup
	wg.Go(func() { r.victim.crash(true) })
	wg.Go(func() { r.holder.crash(true) })
	wg.Wait()

	switch damage := r.w.opt.MultiDisk; {
	case r.loseHistory != nil:
		r.victim.disk.Revert(image)
	case damage != OldSnapshot:
		r.victim.disk.damageRecords(damage, 0, r.rng)
	case r.late == r.holder: // a whole disk would lose Raft's history, which only a [Revert] allows
		r.victim.disk.RevertStore(image)
	default:
		r.victim.disk.Revert(image)
	}
	r.w.log.add("fault", fmt.Sprintf("all machines are without power; %s: the disk of %s loses writes", r.w.opt.MultiDisk, r.victim.name))
}

// restart starts the machines, and writes through the victim as soon as it accepts that.
func (r *multiDisks) restart(ctx context.Context) {
	var wg sync.WaitGroup
	for _, m := range r.w.allMachines() {
		if m != r.late {
			wg.Go(func() { m.start(ctx) })
		}
	}
	wg.Wait()

	for n := range multiDiskKeys / 2 {
		r.write(ctx, r.victim, fmt.Sprint("later-", n))
	}
	if r.late != nil {
		_ = pause(ctx, time.Duration(r.rng.Int64N(int64(maxBootDelay))))
		r.late.start(ctx)
	}
}

// write puts or deletes a key, and repeats that until it is acknowledged.
func (r *multiDisks) write(ctx context.Context, m *machine, key string) {
	r.writes++
	value := fmt.Sprintf("%0200d", r.writes) // so that the last sectors of a disk hold only some of the writes
	if r.want[key] != "" && r.rng.IntN(2) == 0 {
		value = ""
	}

	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	client := cutWriter{w: r.w}
	for !client.write(m, key, value) {
		if pause(ctx, 10*time.Millisecond) != nil {
			r.w.violate("keys are served", "%s accepts no write of %s", m.name, key)
			return
		}
	}
	r.want[key] = value
	_ = pause(ctx, time.Duration(r.rng.IntN(20))*time.Millisecond)
}

// awaitAgreement waits until some machines have the last write of each key. Otherwise it describes a wrong value.
func (r *multiDisks) awaitAgreement(ctx context.Context, machines ...*machine) (wrong string) {
	waiting, cancel := context.WithTimeout(ctx, exchangeTime)
	defer cancel()
	for {
		if wrong = r.findWrong(ctx, machines); wrong == "" || pause(waiting, convergeEvery) != nil {
			return wrong
		}
	}
}

func (r *multiDisks) findWrong(ctx context.Context, machines []*machine) string {
	ctx, cancel := context.WithTimeout(ctx, keyTimeout)
	defer cancel()
	for _, m := range machines {
		keys, _ := m.keys()
		if keys == nil {
			return m.name + " is down"
		}
		for _, key := range slices.Sorted(maps.Keys(r.want)) {
			if v, err := keys.Get(ctx, keyspace, key); err != nil || string(v.Value) != r.want[key] {
				return fmt.Sprintf("%s is %q on %s, and should be %q: %v", key, v.Value, m.name, r.want[key], err)
			}
		}
	}
	return ""
}

// checkFaults checks that only the victim reports lost writes, and that no replicas differ.
func (r *multiDisks) checkFaults(ctx context.Context) {
	_ = pause(ctx, 2*time.Second) // the stores look once a second
	for _, m := range r.w.liveMachines() {
		keys, _ := m.keys()
		for _, f := range keys.(*store.Store).Faults() {
			if f.Kind == store.FaultLostWrites && m == r.victim {
				r.w.stats.RepairedReplicas += len(f.Shards)
			} else {
				r.w.violate("only the bad disk is named", "%s reports %+v", m.name, f)
			}
		}
	}
}

// The numbers with which a message of a multi-writer shard begins.
const (
	fieldKeyspace = iota
	fieldShard
	fieldFrom
	fieldTo
	fieldNumber
	fieldFlags
	fieldSeen
	fieldForgot
	multiFields
)

// editMulti replaces each message of a multi-writer shard by what edit makes of its first numbers, and of the rest.
func editMulti(raw []byte, edit func(fields *[multiFields]uint64, rest []byte) []byte) (edited []byte, err error) {
	list, err := multi.ReadMessages(raw)
	for _, m := range list {
		var fields [multiFields]uint64
		rest := multi.AppendMessage(nil, m)
		for i := range fields {
			value, n := binary.Uvarint(rest)
			fields[i], rest = value, rest[n:]
		}

		rest = edit(&fields, rest)
		for _, value := range fields {
			edited = binary.AppendUvarint(edited, value)
		}
		edited = append(edited, rest...)
	}
	return edited, err
}

// silentlyForgetting removes the check for forgotten deletions: no answer says that its sender has forgotten any.
type silentlyForgetting struct{ store.Cluster }

// CallData implements [store.Cluster].
func (b silentlyForgetting) CallData(ctx context.Context, node, method string, req []byte) ([]byte, error) {
	raw, err := b.Cluster.CallData(ctx, node, method, req)
	if err != nil || method != "shard-multi" {
		return raw, err
	}
	return editMulti(raw, func(fields *[multiFields]uint64, rest []byte) []byte {
		fields[fieldForgot] = 0
		return rest
	})
}

// keepingOrigin removes the check of a restarted replica's origin: at first, every other store seems to have nothing.
type keepingOrigin struct {
	store.Cluster
	firstCall func() time.Time
}

// CallData implements [store.Cluster].
func (b keepingOrigin) CallData(ctx context.Context, node, method string, req []byte) ([]byte, error) {
	if method != "shard-multi" || time.Since(b.firstCall()) > 3*time.Second {
		return b.Cluster.CallData(ctx, node, method, req)
	}
	return editMulti(req, func(fields *[multiFields]uint64, _ []byte) []byte {
		const refused = 2
		fields[fieldFrom], fields[fieldTo] = fields[fieldTo], fields[fieldFrom]
		fields[fieldFlags], fields[fieldForgot] = refused, 0
		return make([]byte, 6) // no origin, marks, key or entries
	})
}
