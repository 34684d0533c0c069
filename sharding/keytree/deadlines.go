package keytree

import (
	"container/heap"
	"math"
)

// Kind is a kind of entries that have a deadline.
type Kind int

const (
	// Expiring are the values that expire.
	Expiring Kind = iota
	// Tombstones are the deletions. Their deadline is the time at which they happened.
	Tombstones
	// Kept are the last of the values that expire: those from [KeptFrom] on. They can be listed without passing the others.
	Kept
	kinds
)

// KeptFrom is an expiry, in Unix milliseconds, that lies thousands of years ahead. Any present time can be added to it
// without passing the year 9999.
const KeptFrom = 1 << 47

// never is the deadline of a value that does not expire.
const never = math.MaxInt64

var noDeadlines = [kinds]int64{never, never, never}

func (r Ref) deadline() (Kind, int64) {
	at := min(r.At(), never-1)
	switch {
	case r.Deleted():
		return Tombstones, at
	case at == 0:
		return Expiring, never
	case at >= KeptFrom:
		return Kept, at
	}
	return Expiring, at
}

func (l *leaf) noteDeadline(r Ref) {
	kind, deadline := r.deadline()
	l.soonest[kind] = min(l.soonest[kind], deadline)
}

func (l *leaf) findSoonest() {
	l.soonest = noDeadlines
	for at := range l.len() {
		l.noteDeadline(l.ref(at))
	}
}

// dueLeaf is a leaf's soonest deadline of one kind. The tree indexes these instead of all entries that have a deadline.
type dueLeaf struct {
	kind     Kind
	deadline int64
	fence    string
}

func (a dueLeaf) isBefore(b dueLeaf) bool {
	switch {
	case a.kind != b.kind:
		return a.kind < b.kind
	case a.deadline != b.deadline:
		return a.deadline < b.deadline
	}
	return a.fence < b.fence
}

// reindexDeadlines notes that the soonest deadlines of the leaf at a fence have changed.
func (t *Tree) reindexDeadlines(fence string, was, now [kinds]int64) {
	for kind := range kinds {
		if was[kind] == now[kind] {
			continue
		}

		if was[kind] != never {
			t.due.Delete(dueLeaf{kind, was[kind], fence})
		}
		if now[kind] != never {
			t.due.Set(dueLeaf{kind, now[kind], fence})
		}
	}
}

// AscendDeadlines yields the entries of a kind in the order of their times, and then of their keys. The tree must not
// change meanwhile.
func (t *Tree) AscendDeadlines(kind Kind, yield func(Ref) bool) {
	if t.ascendKind(kind, yield) && kind == Expiring {
		t.ascendKind(Kept, yield)
	}
}

// ascendKind yields the entries that are indexed under a kind, and reports whether yield wants more.
func (t *Tree) ascendKind(kind Kind, yield func(Ref) bool) (more bool) {
	// It merges the leaves. Each joins the merge when its soonest entry is the next of all.
	var open cursors
	more = true
	t.due.Ascend(dueLeaf{kind: kind, deadline: math.MinInt64}, func(next dueLeaf) bool {
		if next.kind != kind {
			return false
		}

		more = open.yieldBefore(next, yield)
		if more {
			l, _ := t.leaves.Get(next.fence)
			c := &cursor{dueLeaf: next, leaf: l, at: -1}
			c.advance()
			heap.Push(&open, c)
		}
		return more
	})

	return more && open.yieldBefore(dueLeaf{kind: kinds}, yield)
}

// cursor is an entry of a leaf, with its deadline.
type cursor struct {
	dueLeaf
	leaf *leaf
	at   int
}

// advance moves on to the leaf's next entry of the same kind. It reports whether there is one.
func (c *cursor) advance() bool {
	next, soonest := -1, int64(never)
	for at := range c.leaf.len() {
		kind, deadline := c.leaf.ref(at).deadline()
		isLater := deadline > c.deadline || (deadline == c.deadline && at > c.at)
		if kind == c.kind && isLater && deadline < soonest {
			next, soonest = at, deadline
		}
	}

	c.at, c.deadline = next, soonest
	return next >= 0
}

// cursors is a heap, with the soonest on top.
type cursors []*cursor

// yieldBefore yields the entries that come before the first one of a leaf, and reports whether yield wants more.
func (h *cursors) yieldBefore(end dueLeaf, yield func(Ref) bool) bool {
	for len(*h) > 0 && (*h)[0].isBefore(end) {
		c := (*h)[0]
		if !yield(c.leaf.ref(c.at)) {
			return false
		}

		if c.advance() {
			heap.Fix(h, 0)
		} else {
			heap.Pop(h)
		}
	}
	return true
}

// Len implements [heap.Interface].
func (h *cursors) Len() int { return len(*h) }

// Less implements [heap.Interface].
func (h *cursors) Less(i, j int) bool { return (*h)[i].isBefore((*h)[j].dueLeaf) }

// Swap implements [heap.Interface].
func (h *cursors) Swap(i, j int) { (*h)[i], (*h)[j] = (*h)[j], (*h)[i] }

// Push implements [heap.Interface].
func (h *cursors) Push(c any) { *h = append(*h, c.(*cursor)) }

// Pop implements [heap.Interface].
func (h *cursors) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
