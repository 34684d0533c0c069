package keytree

// Leaves is the number of leaves.
func (t *Tree) Leaves() int { return t.leaves.Len() }

// LeavesWithValues returns the size of that index, and the size that it must have.
func (t *Tree) LeavesWithValues() (indexed, want int) {
	t.leaves.Scan(func(_ string, l *leaf) bool {
		for at := range l.len() {
			if !l.ref(at).Deleted() {
				want++
				break
			}
		}
		return true
	})
	return t.withValues.Len(), want
}
