package replica_test

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"unsafe"
	weakref "weak"

	"github.com/tidwall/btree"

	"github.com/pacelinehq/paceline/sharding/replica"
)

type libraryTree = btree.BTreeG[*replica.Entry]

func newLibraryTree() *libraryTree {
	return btree.NewBTreeGOptions(func(a, b *replica.Entry) bool { return a.Key < b.Key }, btree.Options{NoLocks: true})
}

// keyShapes make the key of a number. They have equal heads, prefixes that shrink, and the bytes with which heads are padded.
var keyShapes = map[string]func(n int) string{
	"numbered":    func(n int) string { return fmt.Sprintf("key:%012d", n) },
	"families":    func(n int) string { return []string{"user:", "session:long:", "u", "\xff\xff"}[n%4] + fmt.Sprint(n/4) },
	"equal heads": func(n int) string { return fmt.Sprintf("%d-----%d", n%50, n) },
	"nested":      func(n int) string { return strings.Repeat("a", n%300) + strings.Repeat("\x00", n/300) },
	"zeros and ones": func(n int) string {
		return strings.NewReplacer("0", "\x00", "1", "\xff").Replace(fmt.Sprintf("%b", n+1)[1:])
	},
}

// treePair is a tree, and what it must have.
type treePair struct {
	tree  replica.KeyTree
	model *libraryTree
}

func (p treePair) compareFrom(t *testing.T, from string, most int) {
	t.Helper()
	var got, want []*replica.Entry
	p.tree.Ascend(from, func(e *replica.Entry) bool {
		got = append(got, e)
		return len(got) < most
	})
	p.model.Ascend(&replica.Entry{Key: from}, func(e *replica.Entry) bool {
		want = append(want, e)
		return len(want) < most
	})
	if !slices.Equal(got, want) {
		t.Fatalf("from %q on, the tree has other entries (%d) than the model (%d)", from, len(got), len(want))
	}
}

func (p treePair) change(t *testing.T, key string, deletes bool) {
	t.Helper()
	e := &replica.Entry{Key: key}
	want, had := p.model.Get(e)
	if got := p.tree.Get(key); got != want {
		t.Fatalf("Get(%q) = %v, want %v", key, got, want)
	}

	if deletes {
		p.model.Delete(e)
		if got := p.tree.Delete(key); got != had {
			t.Fatalf("Delete(%q) = %v, want %v", key, got, had)
		}
		return
	}

	p.model.Set(e)
	if got := p.tree.Set(e); got != want {
		t.Fatalf("Set(%q) = %v, want %v", key, got, want)
	}
}

// Trees and their copies grow, shrink to nothing and grow again, each beside a B-tree of the library.
func TestKeyTreeAgreesWithTheLibrary(t *testing.T) {
	const keys, steps = 1500, 12_000
	for name, keyOf := range keyShapes {
		t.Run(name, func(t *testing.T) {
			r := rand.New(rand.NewPCG(1, 2))
			pairs := slices.Repeat([]treePair{{replica.NewKeyTree(), newLibraryTree()}}, 2)

			for _, deletesIn10 := range []int{1, 5, 10, 10, 10, 0, 9} {
				for step := range steps {
					p := pairs[r.IntN(2)]
					p.change(t, keyOf(r.IntN(keys)), r.IntN(10) < deletesIn10)
					if step%50 == 0 {
						p.compareFrom(t, keyOf(r.IntN(keys)), 100)
					}
					if step%700 == 0 {
						pairs[0].compareFrom(t, "", keys)
						pairs[1].compareFrom(t, "", keys)
						pairs = []treePair{p, {p.tree.Copy(), p.model.Copy()}}
					}
				}
			}
		})
	}
}

func TestKeyTreeGivesLeavesBack(t *testing.T) {
	const keys, keepEach = 10_000, 40
	ascending := make([]int, keys)
	for n := range ascending {
		ascending[n] = n
	}
	descending := slices.Clone(ascending)
	slices.Reverse(descending)
	keyOf := keyShapes["numbered"]

	for name, order := range map[string][]int{"ascending": ascending, "descending": descending, "random": rand.New(rand.NewPCG(1, 2)).Perm(keys)} {
		tree := replica.NewKeyTree()
		for _, n := range order {
			tree.Set(&replica.Entry{Key: keyOf(n)})
		}

		for _, n := range order {
			if n%keepEach != 0 {
				tree.Delete(keyOf(n))
			}
		}
		if most := keys / keepEach / 8; tree.Leaves() > most {
			t.Errorf("%s: %d keys are left in %d leaves, want at most %d", name, keys/keepEach, tree.Leaves(), most)
		}

		for _, n := range order {
			tree.Delete(keyOf(n))
		}
		if tree.Leaves() != 0 || tree.Sample(rand.IntN) != nil {
			t.Errorf("%s: no key is left, but %d leaves", name, tree.Leaves())
		}
	}
}

// A leaf that a merge has made too large would never be split again.
func TestKeyTreeSplitsMergedLeaves(t *testing.T) {
	const added, maxLeaf = 2000, 64
	keyOf := keyShapes["numbered"]
	tree := replica.NewKeyTree()
	for n := range 3 * maxLeaf / 2 { // half a leaf, and a full one
		tree.Set(&replica.Entry{Key: keyOf(n)})
	}
	for n := range maxLeaf / 3 {
		tree.Delete(keyOf(n))
	}

	for n := range added {
		tree.Set(&replica.Entry{Key: keyOf(1000 + n)})
	}
	if tree.Leaves() < added/maxLeaf {
		t.Errorf("%d keys are in %d leaves", added, tree.Leaves())
	}
}

// A key shares its allocation with its value, so a fence or a prefix that is a part of one would keep the value.
func TestKeyTreeKeepsNoReplacedValue(t *testing.T) {
	const keys = 200
	keyOf := keyShapes["numbered"]
	tree := replica.NewKeyTree()

	var replaced []weakref.Pointer[byte]
	for n := range keys {
		both := keyOf(n) + strings.Repeat("v", 100)
		tree.Set(&replica.Entry{Key: both[:len(keyOf(n))], Value: both[len(keyOf(n)):]})
		replaced = append(replaced, weakref.Make(unsafe.StringData(both)))
	}
	for n := range keys {
		tree.Set(&replica.Entry{Key: keyOf(n)})
	}

	runtime.GC()
	if n := slices.IndexFunc(replaced, func(p weakref.Pointer[byte]) bool { return p.Value() != nil }); n >= 0 {
		t.Errorf("the old value of key %d is still in memory", n)
	}
	runtime.KeepAlive(tree)
}

// Jobs and backups read a copy without the shard's lock.
func TestKeyTreeCopyIsReadWhileTheOriginalChanges(t *testing.T) {
	const keys = 5000
	keyOf := keyShapes["numbered"]
	tree := replica.NewKeyTree()
	for n := range keys {
		tree.Set(&replica.Entry{Key: keyOf(2 * n)})
	}
	frozen := tree.Copy()

	var wg sync.WaitGroup
	for range 2 {
		wg.Go(func() {
			count := 0
			frozen.Ascend("", func(e *replica.Entry) bool {
				count++
				return e.Key == keyOf(2*count-2)
			})
			if count != keys {
				t.Errorf("the copy differs at entry %d of %d", count, keys)
			}
		})
	}
	for n := range keys {
		tree.Set(&replica.Entry{Key: keyOf(2*n + 1)})
		tree.Delete(keyOf(2 * n))
	}
	wg.Wait()
}

// BenchmarkKeyTree looks up a million keys in 1,024 shards, beside the B-tree of the library.
func BenchmarkKeyTree(b *testing.B) {
	const keys, shards = 1 << 20, 1024
	trees, peers := make([]replica.KeyTree, shards), make([]*libraryTree, shards)
	for n := range shards {
		trees[n], peers[n] = replica.NewKeyTree(), newLibraryTree()
	}

	r := rand.New(rand.NewPCG(1, 2))
	names := make([]string, keys)
	for _, n := range r.Perm(keys) {
		names[n] = keyShapes["numbered"](n)
		both := names[n] + strings.Repeat("v", 100)
		e := &replica.Entry{Key: both[:len(names[n])], Value: both[len(names[n]):]}
		trees[n%shards].Set(e)
		peers[n%shards].Set(e)
	}

	b.Run("leaves", func(b *testing.B) {
		for b.Loop() {
			n := r.IntN(keys)
			trees[n%shards].Get(names[n])
		}
	})
	b.Run("library", func(b *testing.B) {
		wanted := new(replica.Entry)
		for b.Loop() {
			n := r.IntN(keys)
			wanted.Key = names[n]
			peers[n%shards].Get(wanted)
		}
	})
}
