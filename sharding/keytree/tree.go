package keytree

import (
	"strings"

	"github.com/tidwall/btree"
)

const (
	// maxLeaf is how many entries a leaf has at most.
	maxLeaf = 64
	// A leaf with fewer entries than minLeaf is merged with a neighbor, if the two have at most maxMerged.
	minLeaf   = maxLeaf * 3 / 8
	maxMerged = maxLeaf * 7 / 8
)

// Tree has one entry for each key. It is a B-tree of leaves, which it shares with its copies until one of them changes.
type Tree struct {
	// leaves is keyed by fences: a leaf has the keys from its fence up to the next one. The first fence is "". No leaf is
	// empty.
	leaves btree.Map[string, *leaf]
	due    *btree.BTreeG[dueLeaf]
	// withValues has the fences of the leaves that have more than tombstones.
	withValues btree.Set[string]
	// owner marks the leaves that no copy has.
	owner *owner
}

// owner is compared by its address, so it must have a size.
type owner struct{ _ byte }

// New returns an empty tree.
func New() *Tree {
	return &Tree{due: btree.NewBTreeGOptions(dueLeaf.isBefore, btree.Options{NoLocks: true}), owner: new(owner)}
}

// Copy returns a tree with the same entries. One of the two may be read while the other changes.
func (t *Tree) Copy() *Tree {
	t.owner = new(owner)
	return &Tree{leaves: *t.leaves.Copy(), due: t.due.Copy(), withValues: *t.withValues.Copy(), owner: new(owner)}
}

// IsEmpty reports whether the tree has no entry.
func (t *Tree) IsEmpty() bool { return t.leaves.Len() == 0 }

// HasDeadlines reports whether any entry is a deletion, or expires.
func (t *Tree) HasDeadlines() bool { return t.due.Len() > 0 }

// find returns the leaf to which a key belongs; nil if the tree is empty.
func (t *Tree) find(key string) (fence string, l *leaf) {
	t.leaves.Descend(key, func(f string, found *leaf) bool {
		fence, l = f, found
		return false
	})
	return fence, l
}

// own returns a leaf in a form that may be changed.
func (t *Tree) own(fence string, l *leaf) *leaf {
	if l.owner != t.owner {
		l = l.cloneFor(t.owner)
		t.leaves.Set(fence, l)
	}
	return l
}

// putLeaf adds a leaf at a fence, or replaces the one that is there.
func (t *Tree) putLeaf(fence string, l *leaf) {
	was := notIndexed
	if old, isReplaced := t.leaves.Set(fence, l); isReplaced {
		was = old.indexed()
	}
	t.reindex(fence, was, l.indexed())
}

func (t *Tree) dropLeaf(fence string) {
	old, _ := t.leaves.Delete(fence)
	t.reindex(fence, old.indexed(), notIndexed)
}

// Get returns the entry of a key.
func (t *Tree) Get(key string) (r Ref, found bool) {
	_, l := t.find(key)
	if l == nil {
		return Ref{}, false
	}

	at, found := l.search(key)
	if !found {
		return Ref{}, false
	}
	return l.ref(at), true
}

// Set adds an entry, and reports whether it did. If the key has one already, it first asks whether to replace that.
func (t *Tree) Set(e *Entry, replaces func(old Ref) bool) (isSet bool) {
	fence, l := t.find(e.Key)
	if l == nil {
		l = &leaf{owner: t.owner, prefix: strings.Clone(e.Key), soonest: noDeadlines}
		t.putLeaf("", l)
	}

	at, found := l.search(e.Key)
	if found && !replaces(l.ref(at)) {
		return false
	}
	if !found && l.len() == maxLeaf {
		t.split(fence, l, at)
		return t.Set(e, replaces)
	}

	l = t.own(fence, l)
	was := l.indexed()
	if found {
		l.replace(at, e)
		l.shrink()
	} else {
		l.insert(at, e)
	}
	t.reindex(fence, was, l.indexed())
	return true
}

// split replaces a full leaf with two, given the place of the key that does not fit. Keys that arrive in order, as those
// of a copy do, would leave every lower half empty for good.
func (t *Tree) split(fence string, l *leaf, at int) {
	middle := maxLeaf / 2
	if at == maxLeaf {
		middle = maxLeaf * 3 / 4
	}

	t.putLeaf(fence, newLeaf(t.owner, run{l, 0, middle}))
	t.putLeaf(strings.Clone(l.ref(middle).Key()), newLeaf(t.owner, run{l, middle, maxLeaf}))
	if l.owner == t.owner {
		recycle(l.data)
	}
}

// Delete removes the entry of a key, and reports whether there was one.
func (t *Tree) Delete(key string) bool {
	fence, l := t.find(key)
	if l == nil {
		return false
	}

	at, found := l.search(key)
	if !found {
		return false
	}

	l = t.own(fence, l)
	was := l.indexed()
	l.remove(at)
	l.shrink()
	t.reindex(fence, was, l.indexed())

	if l.len() < minLeaf {
		t.merge(fence, l)
	}
	return true
}

// merge joins a small leaf with a neighbor, so that deleted keys give their memory back.
func (t *Tree) merge(fence string, l *leaf) {
	fits := func(other *leaf) bool {
		return other != nil && (l.len() == 0 || l.len()+other.len() <= maxMerged)
	}
	beforeFence, before := neighbor(t.leaves.Descend, fence)
	afterFence, after := neighbor(t.leaves.Ascend, fence)

	switch {
	case fits(before):
		t.dropLeaf(fence)
		t.putLeaf(beforeFence, newLeaf(t.owner, before.all(), l.all()))
	case fits(after):
		t.dropLeaf(afterFence)
		t.putLeaf(fence, newLeaf(t.owner, l.all(), after.all()))
	case l.len() == 0:
		t.dropLeaf(fence)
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

// Ascend yields the entries from a key on, in order. The tree must not change meanwhile.
func (t *Tree) Ascend(from string, yield func(Ref) bool) {
	fence, first := t.find(from)
	t.leaves.Ascend(fence, func(_ string, l *leaf) bool {
		at := 0
		if l == first {
			at, _ = l.search(from)
		}

		for ; at < l.len(); at++ {
			if !yield(l.ref(at)) {
				return false
			}
		}
		return true
	})
}

// Count returns the number of values from a key up to a later one, which is left out. Those that have expired count too. It
// reads entries only in the first and the last leaf.
func (t *Tree) Count(from, to string) int { return t.sum(from, to, run.countValues) }

// Measure returns the bytes of the values that [Tree.Count] counts, with their keys and records.
func (t *Tree) Measure(from, to string) int { return t.sum(from, to, run.measureValues) }

// sum adds up a figure of the runs from a key up to a later one.
func (t *Tree) sum(from, to string, of func(run) int) (total int) {
	fence, first := t.find(from)
	_, last := t.find(to)
	t.leaves.Ascend(fence, func(_ string, l *leaf) bool {
		part := l.all()
		if l == first {
			part.from, _ = l.search(from)
		}
		if l == last {
			part.to, _ = l.search(to)
		}

		total += of(part)
		return l != last
	})
	return total
}

// Drain yields all entries in order, and removes them. So they can move to other trees without taking memory twice.
func (t *Tree) Drain(yield func(Ref)) {
	for !t.IsEmpty() {
		fence, l, _ := t.leaves.Min()
		t.dropLeaf(fence)
		for at := range l.len() {
			yield(l.ref(at))
		}
	}
}
