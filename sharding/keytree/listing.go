package keytree

import (
	"cmp"
	"slices"
)

// Listing is some entries of a tree in another order. It takes 16 bytes for each, where a list of the entries
// themselves would take more memory than the tree.
type Listing struct {
	leaves []*leaf
	items  []listed
}

type listed struct {
	rank   uint64
	leaf   uint32
	offset uint16
}

// List returns the values that have a prefix and are live at a time, in the order of a rank. The tree must never change again.
func (t *Tree) List(prefix string, now int64, rank func(Ref) uint64) Listing {
	each := func(yield func(Ref)) {
		t.Ascend(prefix, func(r Ref) bool {
			if !r.HasPrefix(prefix) {
				return false
			}

			if r.IsLive(now) {
				yield(r)
			}
			return true
		})
	}

	count := 0
	each(func(Ref) { count++ })

	list := Listing{items: make([]listed, 0, count)}
	each(func(r Ref) {
		if len(list.leaves) == 0 || list.leaves[len(list.leaves)-1] != r.leaf {
			list.leaves = append(list.leaves, r.leaf)
		}
		list.items = append(list.items, listed{rank(r), uint32(len(list.leaves) - 1), r.offset})
	})
	slices.SortFunc(list.items, func(a, b listed) int { return cmp.Compare(a.rank, b.rank) })
	return list
}

// Len is the number of entries.
func (l Listing) Len() int { return len(l.items) }

// At returns the entry at an index.
func (l Listing) At(index int) Ref {
	item := l.items[index]
	return Ref{l.leaves[item.leaf], item.offset}
}
