package replica

import (
	"slices"
	"strings"

	"github.com/tidwall/btree"
)

const (
	// maxLeaf is how many entries a leaf has at most.
	maxLeaf = 64
	// A leaf with fewer entries than minLeaf is merged with a neighbor, if the two have at most maxMerged.
	minLeaf   = maxLeaf / 4
	maxMerged = maxLeaf * 3 / 4
)

// keyTree has one entry for each key, in the order of the keys. It is a B-tree of leaves, which it shares with its copies
// until one of them changes.
type keyTree struct {
	// leaves is keyed by fences: a leaf has the keys from its fence up to the next one. The first fence is "". No leaf is
	// empty.
	leaves btree.Map[string, *leaf]
	// owner marks the leaves that no copy has.
	owner *owner
}

// owner is compared by its address, so it must have a size.
type owner struct{ _ byte }

func newKeyTree() keyTree { return keyTree{owner: new(owner)} }

// copy returns a tree with the same entries. One of the two may be read while the other changes.
func (t *keyTree) copy() keyTree {
	t.owner = new(owner)
	return keyTree{leaves: *t.leaves.Copy(), owner: new(owner)}
}

// find returns the leaf to which a key belongs; nil if the tree is empty.
func (t *keyTree) find(key string) (fence string, l *leaf) {
	t.leaves.Descend(key, func(f string, found *leaf) bool {
		fence, l = f, found
		return false
	})
	return fence, l
}

// own returns a leaf in a form that may be changed.
func (t *keyTree) own(fence string, l *leaf) *leaf {
	if l.owner != t.owner {
		l = l.cloneFor(t.owner)
		t.leaves.Set(fence, l)
	}
	return l
}

// get returns the entry of a key; nil if there is none.
func (t *keyTree) get(key string) *Entry {
	_, l := t.find(key)
	if l == nil {
		return nil
	}

	at, found := l.search(key)
	if !found {
		return nil
	}
	return l.entries[at]
}

// set adds an entry, and returns the one that it replaces; nil if there is none.
func (t *keyTree) set(e *Entry) (old *Entry) {
	fence, l := t.find(e.Key)
	if l == nil {
		t.leaves.Set("", newLeaf(t.owner, []*Entry{e}))
		return nil
	}

	at, found := l.search(e.Key)
	if !found && len(l.entries) == maxLeaf {
		t.split(fence, l)
		return t.set(e)
	}

	l = t.own(fence, l)
	if !found {
		l.insert(at, e)
		return nil
	}

	old = l.entries[at]
	l.entries[at] = e
	return old
}

// split replaces a leaf with its halves.
func (t *keyTree) split(fence string, l *leaf) {
	low, high := l.entries[:maxLeaf/2], l.entries[maxLeaf/2:]
	t.leaves.Set(fence, newLeaf(t.owner, slices.Clone(low)))
	t.leaves.Set(strings.Clone(high[0].Key), newLeaf(t.owner, slices.Clone(high)))
}

// delete removes the entry of a key, and reports whether there was one.
func (t *keyTree) delete(key string) bool {
	fence, l := t.find(key)
	if l == nil {
		return false
	}

	at, found := l.search(key)
	if !found {
		return false
	}

	l = t.own(fence, l)
	l.remove(at)
	if len(l.entries) < minLeaf {
		t.merge(fence, l)
	}
	return true
}

// merge joins a small leaf with a neighbor, so that deleted keys give their memory back.
func (t *keyTree) merge(fence string, l *leaf) {
	fits := func(other *leaf) bool {
		return other != nil && (len(l.entries) == 0 || len(l.entries)+len(other.entries) <= maxMerged)
	}
	beforeFence, before := neighbor(t.leaves.Descend, fence)
	afterFence, after := neighbor(t.leaves.Ascend, fence)

	switch {
	case fits(before):
		t.leaves.Delete(fence)
		t.leaves.Set(beforeFence, newLeaf(t.owner, slices.Concat(before.entries, l.entries)))
	case fits(after):
		t.leaves.Delete(afterFence)
		t.leaves.Set(fence, newLeaf(t.owner, slices.Concat(l.entries, after.entries)))
	case len(l.entries) == 0:
		t.leaves.Delete(fence)
	}
}

// neighbor returns the leaf that a walk meets after the one at a fence; nil if there is none.
func neighbor(walk func(string, func(string, *leaf) bool), from string) (fence string, l *leaf) {
	walk(from, func(f string, found *leaf) bool {
		if f == from {
			return true
		}

		fence, l = f, found
		return false
	})
	return fence, l
}

// ascend yields the entries from a key on, in order. The tree must not change meanwhile.
func (t *keyTree) ascend(from string, yield func(*Entry) bool) {
	fence, first := t.find(from)
	t.leaves.Ascend(fence, func(_ string, l *leaf) bool {
		at := 0
		if l == first {
			at, _ = l.search(from)
		}

		for _, e := range l.entries[at:] {
			if !yield(e) {
				return false
			}
		}
		return true
	})
}

// sample returns some entry; nil if the tree is empty. pick chooses a number from 0 to n-1.
func (t *keyTree) sample(pick func(n int) int) *Entry {
	if t.leaves.Len() == 0 {
		return nil
	}

	_, l, _ := t.leaves.GetAt(pick(t.leaves.Len()))
	return l.entries[pick(len(l.entries))]
}
