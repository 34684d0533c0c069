package keytree_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/sharding/keytree"
)

// Runs of keys become values, become tombstones or are forgotten, in a tree and in its copies.
func TestScansOfValuesPassRunsOfTombstones(t *testing.T) {
	const keys = 2000
	for seed := range uint64(tier.Seeds(3, 10, 200)) {
		r := rand.New(rand.NewPCG(seed, 3))
		trees := []*keytree.Tree{keytree.New(), keytree.New()}
		for range 150 {
			tree, first, action := trees[r.IntN(2)], r.IntN(keys), r.IntN(5)
			for n := range r.IntN(400) {
				if action == 0 {
					tree.Delete(numbered(first + n))
				} else {
					set(tree, keytree.Entry{Key: numbered(first + n), Deleted: action > 1, At: 1})
				}
			}
			if r.IntN(10) == 0 {
				trees = []*keytree.Tree{tree, tree.Copy()}
			}

			for _, tree := range trees {
				compareValues(t, tree, numbered(r.IntN(keys)), 1+r.IntN(500))
				compareDescent(t, tree, numbered(r.IntN(keys+500)), 1+r.IntN(500))
			}
		}
	}
}

func compareValues(t *testing.T, tree *keytree.Tree, from string, most int) {
	t.Helper()
	var got, want []string
	hasTombstones := false
	tree.Ascend(from, func(r keytree.Ref) bool {
		if r.Deleted() {
			hasTombstones = true
		} else {
			want = append(want, r.Key())
		}
		return len(want) < most
	})

	hasPassed := tree.AscendValues(from, func(r keytree.Ref) bool {
		got = append(got, r.Key())
		return len(got) < most
	})
	if !slices.Equal(got, want) || (hasTombstones && !hasPassed) {
		t.Fatalf("from %s: %d values, want %d; has passed tombstones: %v, want %v", from, len(got), len(want), hasPassed, hasTombstones)
	}
	if indexed, want := tree.LeavesWithValues(); indexed != want {
		t.Fatalf("%d leaves are in the index, but %d have values", indexed, want)
	}
}

func compareDescent(t *testing.T, tree *keytree.Tree, before string, most int) {
	t.Helper()
	var got, want []string
	tree.Ascend("", func(r keytree.Ref) bool {
		if !r.Deleted() && r.Key() < before {
			want = append(want, r.Key())
		}
		return true
	})
	if count := tree.Count("", before); count != len(want) {
		t.Fatalf("before %s: the count is %d, want %d", before, count, len(want))
	}
	slices.Reverse(want)
	want = want[:min(most, len(want))]

	tree.DescendValues(before, func(r keytree.Ref) bool {
		got = append(got, r.Key())
		return len(got) < most
	})
	if !slices.Equal(got, want) {
		t.Fatalf("before %s: %d values, want %d", before, len(got), len(want))
	}
}

func BenchmarkFirstValueBehindTombstones(b *testing.B) {
	for _, deleted := range []int{0, 1000, 100_000, 1_000_000} {
		b.Run(fmt.Sprint(deleted), func(b *testing.B) {
			tree := keytree.New()
			for n := range deleted + 1 {
				set(tree, keytree.Entry{Key: numbered(n), Deleted: n < deleted, At: 1})
			}

			for b.Loop() {
				tree.AscendValues("", func(keytree.Ref) bool { return false })
			}
		})
	}
}
