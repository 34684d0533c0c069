package replica_test

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/sharding/replica"
)

var salvageLimits = replica.Limits{Entries: 1, Bytes: math.MaxInt}

// TestSalvageWalks stops the walks of TestWalks now and then, cuts runs of notes out of the logs, and salvages each shard.
func TestSalvageWalks(t *testing.T) {
	tier.Require(t, tier.CI)
	const (
		stepsApart = 50
		attempts   = 12
	)

	verdicts := map[replica.SalvageVerdict]int{}
	chained := 0
	for k := range uint64(tier.Seeds(200, 200, 100_000)) {
		seed := *firstSeed + k
		_, u, steps := walk(seed, 300)
		random := rand.New(rand.NewPCG(seed, 11))

		// The logs stay whole, so that they show each state that a replica has had. A hole at the start stands for a trim.
		w := newWorld(u)
		for n, s := range slices.DeleteFunc(steps, func(s step) bool { return s.op == trim }) {
			if w.take(s) != nil || w.over {
				break
			}
			if (n+1)%stepsApart != 0 {
				continue
			}

			past := w.pastValues()
			for range attempts {
				wreck := w.damage(random)
				for shard := range w.shards(w.newest()) {
					verdict, fragments, err := wreck.salvage(shard, past)
					if err != nil {
						t.Fatalf("seed %d, step %d, shard %d: %v\nrow: %+v\nsources: %+v", seed, n, shard, err, w.shards(w.newest())[shard], wreck.sources)
					}
					verdicts[verdict]++
					if verdict == replica.Whole && fragments > 1 {
						chained++
					}
				}
			}
		}
	}

	t.Logf("%v; %d whole shards have several links", verdicts, chained)
	all := verdicts[replica.Whole] + verdicts[replica.Lost] + verdicts[replica.InDoubt]
	if verdicts[replica.Whole] < all/5 || verdicts[replica.Lost] < all/200 || chained < all/200 {
		t.Error("the walks salvage too little")
	}
}

// shardValues are the numbers of a shard's newest values, in the order of keys; 0 for a key without a value.
type shardValues struct {
	shard   int
	numbers [4]replica.Number
}

func (w *world) shardValues(r *replica.Replica, shard int) shardValues {
	v := shardValues{shard: shard}
	for n, key := range keys {
		if e := newestEntry(r, key); e != nil && !e.Deleted && shardOf(w.newest(), key) == shard {
			v.numbers[n] = e.Number
		}
	}
	return v
}

// pastValues returns all that the replicas have held after any note of their logs.
func (w *world) pastValues() map[shardValues]bool {
	k, _ := w.newest().Keyspaces.Get("k")
	past := map[shardValues]bool{}
	for _, n := range w.nodes {
		reader := &node{replicas: map[replica.ID]*replica.Replica{}}
		for _, note := range n.disk.notes {
			_ = replica.ReadNotes(note.raw, func(id replica.ID, c replica.Change) error {
				r := reader.make(id)
				if c.Parts(id) != nil {
					reader.divide(id, c, r.ReplaySplit)
				} else {
					r.Replay(c)
				}
				return nil
			})
			for id, r := range reader.replicas {
				first, parts := id.In(k)
				for shard := first; shard < first+parts; shard++ {
					past[w.shardValues(r, shard)] = true
				}
			}
		}
	}
	return past
}

// wreck is the stores of a world after some damage.
type wreck struct {
	w       *world
	sources []replica.Source
	readers []func(replica.FragmentQuery) (replica.FragmentPage, error)
}

// damage makes each store silent, open or damaged. The world does not change.
func (w *world) damage(random *rand.Rand) *wreck {
	k, _ := w.newest().Keyspaces.Get("k")
	wr := &wreck{w: w}
	for _, i := range random.Perm(nodes) {
		n := w.nodes[i]
		store, exists := w.newest().Stores.Get(n.disk.id)
		if !exists || store.Opened > n.disk.opened || random.IntN(12) == 0 {
			continue
		}

		source := replica.Source{Store: store.Number, IsOwn: len(wr.sources) == 0}
		if n.up && n.disk.id != w.liar && !source.IsOwn && random.IntN(12) == 0 {
			source.IsOpen = true
			for _, id := range slices.SortedFunc(maps.Keys(n.replicas), func(a, b replica.ID) int { return int(a.Place()) - int(b.Place()) }) {
				if x, exists := n.replicas[id].Extent(); exists {
					source.Extents = append(source.Extents, x)
				}
			}
			wr.readers = append(wr.readers, func(q replica.FragmentQuery) (replica.FragmentPage, error) {
				return n.replicas[q.Extent.Shard].ReadFragment(q)
			})
		} else {
			f := w.cutLog(n, random)
			source.Holes, source.Extents = f.Holes(), f.Extents(k.ID)
			wr.readers = append(wr.readers, f.ReadFragment)
		}
		wr.sources = append(wr.sources, source)
	}
	return wr
}

// cutLog replays what a crash would leave of a log, without one to three runs of notes.
func (w *world) cutLog(n *node, random *rand.Rand) *replica.Fragments {
	notes := n.disk.notes[:n.synced+random.IntN(n.disk.end()-n.synced+1)]
	isCut := make([]bool, len(notes)+1)
	for range 1 + random.IntN(3) {
		from := random.IntN(len(isCut))
		if random.IntN(6) == 0 {
			from = 0
		}
		for at := range min(1+random.IntN(1+len(notes)/4), len(isCut)-from) {
			isCut[from+at] = true
		}
	}

	f := replica.NewFragments(nil, salvageLimits, true)
	for at, note := range notes {
		if !isCut[at] {
			_ = replica.ReadNotes(note.raw, func(id replica.ID, c replica.Change) error {
				f.Replay(id, c)
				return nil
			})
		} else if at == 0 || !isCut[at-1] {
			f.Hole()
		}
	}
	if isCut[len(notes)] {
		f.Hole()
	}
	f.End()
	return f
}

// salvage merges a shard, and checks it if it is whole. It returns how many fragments it has read.
func (wr *wreck) salvage(shard int, past map[shardValues]bool) (replica.SalvageVerdict, int, error) {
	state := wr.w.newest()
	k, _ := state.Keyspaces.Get("k")
	row := wr.w.shards(state)[shard]
	plan := replica.PlanSalvage(k, shard, row, wr.sources)

	fragments := map[[2]int]bool{}
	r, err := replica.Salvaged(plan, func(source int, q replica.FragmentQuery) (replica.FragmentPage, error) {
		fragments[[2]int{source, q.Extent.Serial}] = true
		return wr.readers[source](q)
	})
	if err == nil && plan.Verdict == replica.Whole {
		err = wr.w.checkWhole(r, shard, row, past)
	}
	return plan.Verdict, len(fragments), err
}

// checkWhole returns an error unless a salvaged table is one that a replica has had, has all that clients were told, and has
// committed only what all stores in sync have.
func (w *world) checkWhole(r *replica.Replica, shard int, row fsm.Replicas, past map[shardValues]bool) error {
	state := w.newest()
	values := w.shardValues(r, shard)
	if !past[values] {
		return fmt.Errorf("no replica has ever had %v", values.numbers)
	}

	for _, key := range keys {
		if shardOf(state, key) != shard {
			if newestEntry(r, key) != nil {
				return fmt.Errorf("it has key %s of another shard", key)
			}
			continue
		}
		if told := w.told[key]; told != nil && !w.hasSalvaged(r, told) {
			return fmt.Errorf("it lacks %s, which a client was told", told)
		}

		e := committedEntry(r, key)
		if e == nil {
			continue
		}
		committed := w.ghosts[written{key, e.Number}]
		for _, n := range w.nodes {
			store, exists := state.Stores.Get(n.disk.id)
			if !exists || store.Opened > n.disk.opened || n.disk.id == w.liar || !slices.Contains(row.InSync, store.Number) {
				continue
			}
			if own := n.with(state, key); own == nil || w.top(own, key).at(committed.depth) != committed {
				return fmt.Errorf("it has committed %s, which %s lacks", committed, n.name)
			}
		}
	}
	return nil
}

// hasSalvaged reports whether a table has a write or a later one of its key, which may be a deletion that it has forgotten.
func (w *world) hasSalvaged(r *replica.Replica, write *ghost) bool {
	if e := newestEntry(r, write.key); e != nil {
		return w.ghosts[written{write.key, e.Number}].at(write.depth) == write
	}
	for _, g := range w.ghosts {
		if g.key == write.key && g.deleted && g.number <= r.Forgot() && g.at(write.depth) == write {
			return true
		}
	}
	return false
}
