package affinity

// Tree is the set of sessions of one group, for tests of its shape.
type Tree struct {
	tree  tree
	token uint64
}

// Fork returns a tree that shares everything with t; either may be changed.
func (t *Tree) Fork(token uint64) *Tree { return &Tree{t.tree, token} }

// Put stores a session and reports whether it was new.
func (t *Tree) Put(key [16]byte, slot uint32) bool {
	_, had := t.tree.put(t.token, &row{key: key, slot: slot})
	return !had
}

// Remove reports whether there was such a session.
func (t *Tree) Remove(key [16]byte) bool {
	_, had := t.tree.remove(t.token, &key)
	return had
}

// Edit goes through the sessions from a key on, at most limit of them, and
// gives those that want picks another slot. It returns how many it has seen.
func (t *Tree) Edit(from [16]byte, limit int, want func(key [16]byte) (slot uint32, ok bool)) (seen int) {
	t.tree.walk(t.token, from, func(r *row) (*row, bool) {
		if seen == limit {
			return nil, false
		}
		seen++
		if slot, ok := want(r.key); ok {
			return &row{key: r.key, slot: slot}, true
		}
		return nil, true
	})
	return seen
}

// Get returns the slot of a session.
func (t *Tree) Get(key [16]byte) (slot uint32, ok bool) {
	r := t.tree.get(&key)
	if r == nil {
		return 0, false
	}
	return r.slot, true
}

// Scan visits the sessions from a key on.
func (t *Tree) Scan(from [16]byte, visit func(key [16]byte, slot uint32) bool) {
	t.tree.from(from)(func(r *row) bool { return visit(r.key, r.slot) })
}

// Len returns the number of sessions.
func (t *Tree) Len() int { return t.tree.count }

// Shape returns the depth of a tree and the number of its pages and branches.
func (t *Tree) Shape() (depth, pages, branches int) {
	if t.tree.root == nil {
		return 0, 0, 0
	}
	return t.tree.root.shape(1)
}

func (b *branch) shape(at int) (depth, pages, branches int) {
	depth, branches = at, 1
	var last *page
	for d, p := range b.pages {
		if c := b.below(d); c != nil {
			d, p, n := c.shape(at + 1)
			depth, pages, branches = max(depth, d), pages+p, branches+n
		}
		if p != nil && p != last {
			pages++
		}
		last = p
	}
	return depth, pages, branches
}

// CheckRoom is the check of the number of a group's sessions.
var CheckRoom = checkRoom
