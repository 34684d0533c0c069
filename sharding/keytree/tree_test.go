package keytree_test

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"unsafe"
	weakref "weak"

	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/sharding/keytree"
)

// keyShapes make the key of a number. They have equal heads, prefixes that shrink, and the bytes with which heads are padded.
var keyShapes = map[string]func(n int) string{
	"numbered":    numbered,
	"families":    func(n int) string { return []string{"user:", "session:long:", "u", "\xff\xff"}[n%4] + fmt.Sprint(n/4) },
	"equal heads": func(n int) string { return fmt.Sprintf("%d-----%d", n%50, n) },
	"nested":      func(n int) string { return strings.Repeat("a", n%500) + strings.Repeat("\x00", n/500) },
	"zeros and ones": func(n int) string {
		return strings.NewReplacer("0", "\x00", "1", "\xff").Replace(fmt.Sprintf("%b", n+1)[1:])
	},
}

func numbered(n int) string { return fmt.Sprintf("key:%012d", n) }

func set(tree *keytree.Tree, e keytree.Entry) { tree.Set(&e, func(keytree.Ref) bool { return true }) }

// randomEntry has any combination of fields, and a length on either side of the largest that is packed.
func randomEntry(r *rand.Rand, key string) keytree.Entry {
	oneOf := func(choices ...uint64) uint64 { return choices[r.IntN(len(choices))] }
	length := oneOf(0, 8, r.Uint64N(40), r.Uint64N(500), uint64(max(0, keytree.MaxPacked-len(key)))+r.Uint64N(2), 5000)

	return keytree.Entry{
		Key: key, Value: strings.Repeat(string(rune('a'+r.IntN(26))), int(length)), Number: r.Uint64(),
		At:      int64(oneOf(0, 0, r.Uint64N(20), r.Uint64N(5000), keytree.KeptFrom+r.Uint64N(20), math.MaxInt64)),
		Deleted: r.IntN(5) == 0, Marked: r.IntN(2) == 0, Extra: [2]uint64{oneOf(0, r.Uint64()), oneOf(0, r.Uint64())},
	}
}

// treePair is a tree, and what it must have.
type treePair struct {
	tree  *keytree.Tree
	model map[string]keytree.Entry
}

func (p treePair) change(t *testing.T, r *rand.Rand, key string, deletes bool) {
	t.Helper()
	want, had := p.model[key]
	got, found := p.tree.Get(key)
	if found != had || (had && (got.Entry() != want || got.Key() != key || got.Length() != len(key)+len(want.Value))) {
		t.Fatalf("Get(%q) finds an entry: %v; want %+v", key, found, want)
	}

	if deletes {
		delete(p.model, key)
		if got := p.tree.Delete(key); got != had {
			t.Fatalf("Delete(%q) = %v, want %v", key, got, had)
		}
		return
	}

	e, replaces := randomEntry(r, key), r.IntN(10) > 0
	isSet := p.tree.Set(&e, func(old keytree.Ref) bool { return old.Entry() == want && replaces })
	if isSet != (replaces || !had) {
		t.Fatalf("Set(%q) = %v", key, isSet)
	}
	if isSet {
		p.model[key] = e
	}
}

// compare checks each order in which a tree yields its entries. Each walk ends after some of them.
func (p treePair) compare(t *testing.T, from string, most int) {
	t.Helper()
	byKey := slices.SortedFunc(maps.Values(p.model), func(a, b keytree.Entry) int { return cmp.Compare(a.Key, b.Key) })

	check := func(order string, walk func(func(keytree.Ref) bool), rank func(keytree.Entry) (rank uint64, belongs bool)) {
		t.Helper()
		var got, want []keytree.Entry
		walk(func(r keytree.Ref) bool {
			got = append(got, r.Entry())
			return len(got) < most
		})

		for _, e := range byKey {
			if _, belongs := rank(e); belongs {
				want = append(want, e)
			}
		}
		slices.SortStableFunc(want, func(a, b keytree.Entry) int {
			first, _ := rank(a)
			second, _ := rank(b)
			return cmp.Compare(first, second)
		})
		if want = want[:min(most, len(want))]; !slices.Equal(got, want) {
			t.Fatalf("%s, the tree has other entries (%d) than the map (%d)", order, len(got), len(want))
		}
	}

	check("by key", func(yield func(keytree.Ref) bool) { p.tree.Ascend(from, yield) },
		func(e keytree.Entry) (uint64, bool) { return 0, e.Key >= from })
	check("by expiry", func(yield func(keytree.Ref) bool) { p.tree.AscendDeadlines(keytree.Expiring, yield) },
		func(e keytree.Entry) (uint64, bool) { return uint64(e.At), !e.Deleted && e.At != 0 })
	check("of the kept", func(yield func(keytree.Ref) bool) { p.tree.AscendDeadlines(keytree.Kept, yield) },
		func(e keytree.Entry) (uint64, bool) { return uint64(e.At), !e.Deleted && e.At >= keytree.KeptFrom })
	check("by deletion", func(yield func(keytree.Ref) bool) { p.tree.AscendDeadlines(keytree.Tombstones, yield) },
		func(e keytree.Entry) (uint64, bool) { return uint64(e.At), e.Deleted })

	const now = 10
	prefix := from[:len(from)/2]
	list := p.tree.List(prefix, now, keytree.Ref.Number)
	check("by number", func(yield func(keytree.Ref) bool) {
		for n := range list.Len() {
			if !yield(list.At(n)) {
				return
			}
		}
	}, func(e keytree.Entry) (uint64, bool) {
		return e.Number, strings.HasPrefix(e.Key, prefix) && !e.Deleted && (e.At == 0 || e.At > now)
	})

	for _, to := range []string{from, from + "5", prefix + "\xff", max(from, "\xff\xff\xff")} {
		want := 0
		for _, e := range byKey {
			if !e.Deleted && prefix <= e.Key && e.Key < to {
				want++
			}
		}
		if got := p.tree.Count(prefix, to); got != want {
			t.Fatalf("Count(%q, %q) = %d, want %d", prefix, to, got, want)
		}
		if got, least := p.tree.Measure(prefix, to), lengthOfValues(byKey, prefix, to); got < least || got > least+64*want {
			t.Fatalf("Measure(%q, %q) = %d, for %d values of %d bytes", prefix, to, got, want, least)
		}
	}

	hasDeadlines := slices.ContainsFunc(byKey, func(e keytree.Entry) bool { return e.Deleted || e.At != 0 })
	if p.tree.IsEmpty() != (len(byKey) == 0) || p.tree.HasDeadlines() != hasDeadlines {
		t.Fatalf("with %d entries, the tree is empty: %v, and has deadlines: %v", len(byKey), p.tree.IsEmpty(), p.tree.HasDeadlines())
	}
}

// lengthOfValues adds up the keys and values in a range, without tombstones.
func lengthOfValues(entries []keytree.Entry, from, to string) (bytes int) {
	for _, e := range entries {
		if from <= e.Key && e.Key < to && !e.Deleted {
			bytes += len(e.Key) + len(e.Value)
		}
	}
	return bytes
}

// drained returns a new tree that got the entries of a copy, as the part of a split shard does.
func (p treePair) drained(t *testing.T) treePair {
	t.Helper()
	source, part := p.tree.Copy(), keytree.New()
	source.Drain(func(r keytree.Ref) { set(part, r.Entry()) })
	treePair{source, nil}.compare(t, "", 1)
	return treePair{part, maps.Clone(p.model)}
}

// Trees and their copies grow, shrink to nothing and grow again, each beside a map.
func TestTreeAgreesWithAMap(t *testing.T) {
	const keys = 700
	steps := tier.Pick(1500, 5000, 5000)
	for name, keyOf := range keyShapes {
		for seed := range uint64(tier.Seeds(1, 1, 100)) {
			t.Run(fmt.Sprint(name, "/", seed), func(t *testing.T) {
				r := rand.New(rand.NewPCG(seed, 2))
				pairs := slices.Repeat([]treePair{{keytree.New(), map[string]keytree.Entry{}}}, 2)

				for _, deletesIn10 := range []int{1, 5, 10, 10, 10, 0, 9} {
					for step := range steps {
						p := pairs[r.IntN(2)]
						p.change(t, r, keyOf(r.IntN(keys)), r.IntN(10) < deletesIn10)
						if step%250 == 0 {
							p.compare(t, keyOf(r.IntN(keys)), 1+r.IntN(100))
						}
						if step%700 != 0 {
							continue
						}

						pairs[0].compare(t, "", keys)
						pairs[1].compare(t, "", keys)
						pairs = []treePair{p, {p.tree.Copy(), maps.Clone(p.model)}}
						if r.IntN(4) == 0 {
							pairs[1] = p.drained(t)
						}
					}
				}
			})
		}
	}
}

func TestTreeGivesLeavesBack(t *testing.T) {
	const keys, keepEach = 10_000, 40
	ascending := make([]int, keys)
	for n := range ascending {
		ascending[n] = n
	}
	descending := slices.Clone(ascending)
	slices.Reverse(descending)

	for name, order := range map[string][]int{"ascending": ascending, "descending": descending, "random": rand.New(rand.NewPCG(1, 2)).Perm(keys)} {
		tree := keytree.New()
		for _, n := range order {
			set(tree, keytree.Entry{Key: numbered(n)})
		}

		for _, n := range order {
			if n%keepEach != 0 {
				tree.Delete(numbered(n))
			}
		}
		if most := keys / keepEach / 8; tree.Leaves() > most {
			t.Errorf("%s: %d keys are left in %d leaves, want at most %d", name, keys/keepEach, tree.Leaves(), most)
		}

		for _, n := range order {
			tree.Delete(numbered(n))
		}
		if tree.Leaves() != 0 {
			t.Errorf("%s: no key is left, but %d leaves", name, tree.Leaves())
		}
	}
}

// A large value shares its allocation with its key, so a fence or a prefix that is a part of one would keep the value.
func TestTreeKeepsNoReplacedValue(t *testing.T) {
	for _, keys := range []int{1, 200} {
		tree := keytree.New()
		var replaced []weakref.Pointer[byte]
		for n := range keys {
			both := numbered(n) + strings.Repeat("v", keytree.MaxPacked)
			set(tree, keytree.Entry{Key: both[:len(numbered(n))], Value: both[len(numbered(n)):], At: 1})
			replaced = append(replaced, weakref.Make(unsafe.StringData(both)))
		}
		for n := range keys {
			set(tree, keytree.Entry{Key: numbered(n)})
		}

		runtime.GC()
		if n := slices.IndexFunc(replaced, func(p weakref.Pointer[byte]) bool { return p.Value() != nil }); n >= 0 {
			t.Errorf("the old value of key %d of %d is still in memory", n, keys)
		}
		runtime.KeepAlive(tree)
	}
}

// Jobs and backups read a copy without the shard's lock.
func TestCopyIsReadWhileTheOriginalChanges(t *testing.T) {
	const keys = 5000
	tree := keytree.New()
	for n := range keys {
		set(tree, keytree.Entry{Key: numbered(2 * n), Value: "old"})
	}
	frozen := tree.Copy()

	var wg sync.WaitGroup
	for range 2 {
		wg.Go(func() {
			count := 0
			frozen.Ascend("", func(r keytree.Ref) bool {
				count++
				return r.Entry() == keytree.Entry{Key: numbered(2*count - 2), Value: "old"}
			})
			if count != keys {
				t.Errorf("the copy differs at entry %d of %d", count, keys)
			}
		})
	}
	for n := range keys {
		set(tree, keytree.Entry{Key: numbered(2 * n), Value: "new"})
		set(tree, keytree.Entry{Key: numbered(2*n + 1)})
		tree.Delete(numbered(2 * n))
	}
	wg.Wait()
}

func liveHeap() int {
	var stats runtime.MemStats
	runtime.GC()
	runtime.GC() // recycled slices outlast one collection
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc)
}

// A node's memory limit counts Overhead, and leaves as much again for garbage and copies.
func TestOverheadIsRealistic(t *testing.T) {
	tier.Require(t, tier.CI)
	const keys = 20_000
	shuffled := rand.New(rand.NewPCG(1, 2)).Perm(keys)
	ascending := slices.Sorted(slices.Values(shuffled))

	for _, c := range []struct {
		name        string
		order       []int
		at          int64
		deleted     int // of the first keys in the order
		mostPercent int
	}{
		{"random", shuffled, 0, 0, 105},
		{"ascending", ascending, 0, 0, 105},
		{"expiring", shuffled, 1, 0, 125},
		{"after deletions", shuffled, 0, keys / 2, 135},
	} {
		for _, length := range []int{0, 30, 100, keytree.MaxPacked - len(numbered(0)), 512 - len(numbered(0))} {
			before, tree := liveHeap(), keytree.New()
			for _, n := range c.order {
				both := numbered(n) + strings.Repeat("v", length)
				set(tree, keytree.Entry{Key: both[:len(both)-length], Value: both[len(both)-length:], At: c.at * int64(n+1)})
			}
			for _, n := range c.order[:c.deleted] {
				tree.Delete(numbered(n))
			}

			taken := (liveHeap() - before) / (keys - c.deleted)
			counted := len(numbered(0)) + length + keytree.Overhead(len(numbered(0))+length)
			t.Logf("%s, values of %d bytes: an entry takes %d bytes, and counts as %d", c.name, length, taken, counted)
			if percent := taken * 100 / counted; percent > c.mostPercent || percent < 85 {
				t.Errorf("that is %d %%", percent)
			}
			runtime.KeepAlive(tree)
		}
	}
}

// BenchmarkTree fills 1,024 trees with a million keys, and reads and overwrites them.
func BenchmarkTree(b *testing.B) {
	const keys, shards = 1 << 20, 1024
	r := rand.New(rand.NewPCG(1, 2))
	value := strings.Repeat("v", 100)
	names := make([]string, keys)
	for n, number := range r.Perm(keys) {
		names[n] = numbered(number)
	}

	trees := make([]*keytree.Tree, shards)
	b.Run("fill", func(b *testing.B) {
		for b.Loop() {
			for n := range trees {
				trees[n] = keytree.New()
			}
			for n, name := range names {
				set(trees[n%shards], keytree.Entry{Key: name, Value: value})
			}
		}
	})
	b.Run("read", func(b *testing.B) {
		for b.Loop() {
			n := r.IntN(keys)
			found, _ := trees[n%shards].Get(names[n])
			found.Entry()
		}
	})
	b.Run("overwrite", func(b *testing.B) {
		for b.Loop() {
			n := r.IntN(keys)
			set(trees[n%shards], keytree.Entry{Key: names[n], Value: value})
		}
	})
}

// BenchmarkCount counts a million entries, of which none, or one in ten, is a tombstone.
func BenchmarkCount(b *testing.B) {
	for _, hasTombstones := range []bool{false, true} {
		tree := keytree.New()
		for _, n := range rand.Perm(1_000_000) {
			set(tree, keytree.Entry{Key: numbered(n), Value: "seventeen letters", Deleted: hasTombstones && n%10 == 0})
		}

		b.Run(fmt.Sprint("tombstones=", hasTombstones), func(b *testing.B) {
			for b.Loop() {
				tree.Count("k", "l")
			}
		})
	}
}
