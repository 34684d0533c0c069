package keytree

// indexed is what a tree's indexes have of a leaf.
type indexed struct {
	soonest   [kinds]int64
	hasValues bool
}

// notIndexed stands for a leaf that is not in the tree.
var notIndexed = indexed{soonest: noDeadlines}

func (l *leaf) indexed() indexed { return indexed{l.soonest, l.hasValues()} }

func (l *leaf) hasValues() bool { return l.tombstones < l.count }

// reindex notes that the leaf at a fence has changed.
func (t *Tree) reindex(fence string, was, now indexed) {
	t.reindexDeadlines(fence, was.soonest, now.soonest)

	switch {
	case now.hasValues && !was.hasValues:
		t.withValues.Insert(fence)
	case was.hasValues && !now.hasValues:
		t.withValues.Delete(fence)
	}
}

// AscendValues is [Tree.Ascend] without the tombstones, and reports whether it has passed any. It passes a run of leaves that
// have only tombstones with one search, so its cost does not depend on their number.
func (t *Tree) AscendValues(from string, yield func(Ref) bool) (hasPassed bool) {
	for isInRun := true; isInRun; {
		isInRun = false
		var runFence string
		fence, first := t.find(from)
		t.leaves.Ascend(fence, func(f string, l *leaf) bool {
			if !l.hasValues() {
				isInRun, runFence = true, f
				return false
			}

			at := 0
			if l == first {
				at, _ = l.search(from)
			}
			for ; at < l.len(); at++ {
				if r := l.ref(at); r.Deleted() {
					hasPassed = true
				} else if !yield(r) {
					return false
				}
			}
			return true
		})

		if isInRun {
			hasPassed = true
			from, isInRun = nextWithValues(t.withValues.Ascend, runFence)
		}
	}
	return hasPassed
}

// DescendValues yields the values before a key, the last one first. It passes tombstones as [Tree.AscendValues] does.
func (t *Tree) DescendValues(before string, yield func(Ref) bool) {
	for from, isInRun := before, true; isInRun; {
		isInRun = false
		t.leaves.Descend(from, func(fence string, l *leaf) bool {
			if !l.hasValues() {
				from, isInRun = nextWithValues(t.withValues.Descend, fence)
				return false
			}

			end, _ := l.search(before)
			for at := end - 1; at >= 0; at-- {
				if r := l.ref(at); !r.Deleted() && !yield(r) {
					return false
				}
			}
			return true
		})
	}
}

// nextWithValues returns the first fence that a walk through [Tree.withValues] meets.
func nextWithValues(walk func(string, func(string) bool), from string) (fence string, exists bool) {
	walk(from, func(f string) bool {
		fence, exists = f, true
		return false
	})
	return fence, exists
}

// sampleTries bounds the cost of a sample among leaves that are mostly tombstones.
const sampleTries = 8

// SampleKey returns the key of some value, or of a tombstone in the leaf of one. It reports false if the tree has no value.
// pick chooses a number from 0 to n-1.
func (t *Tree) SampleKey(pick func(n int) int) (key string, exists bool) {
	if t.withValues.Len() == 0 {
		return "", false
	}

	var r Ref
	for range sampleTries { // or the last value of a leaf would be chosen as often as all values of a full one
		fence, _ := t.withValues.GetAt(pick(t.withValues.Len()))
		_, l := t.find(fence)
		if r = l.ref(pick(l.len())); !r.Deleted() {
			break
		}
	}
	return r.Key(), true
}
