package replica

// Forgot is the newest deletion that the replica has dropped.
func (r *Replica) Forgot() Number { return r.table.forgot }

// Known is the number up to which the replica knows everything to be committed.
func (r *Replica) Known() Number { return r.table.known }

// IsHello reports whether a message begins a copy.
func (m *Message) IsHello() bool { return m.kind == hello }

// StripDigest makes a message one that a leader of 0.4.0 sends.
func (m *Message) StripDigest() { m.setDigest(0) }

// SpoilDigest gives a message a digest that no table has.
func (m *Message) SpoilDigest() { m.setDigest(2) }

func (m *Message) setDigest(digest Number) {
	if m.kind == tail || m.kind == extend {
		m.forgot = digest
	}
}

// KeyTree is the index of a table.
type KeyTree struct{ tree *keyTree }

func NewKeyTree() KeyTree { return KeyTree{new(newKeyTree())} }

func (t KeyTree) Get(key string) *Entry                       { return t.tree.get(key) }
func (t KeyTree) Set(e *Entry) *Entry                         { return t.tree.set(e) }
func (t KeyTree) Delete(key string) bool                      { return t.tree.delete(key) }
func (t KeyTree) Copy() KeyTree                               { return KeyTree{new(t.tree.copy())} }
func (t KeyTree) Ascend(from string, yield func(*Entry) bool) { t.tree.ascend(from, yield) }
func (t KeyTree) Sample(pick func(int) int) *Entry            { return t.tree.sample(pick) }
func (t KeyTree) Leaves() int                                 { return t.tree.leaves.Len() }
