package keytree

// Leaves is the number of leaves.
func (t *Tree) Leaves() int { return t.leaves.Len() }
