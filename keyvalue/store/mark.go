package store

// Mark is what it takes to tell later, at any leader of its shard, whether a key has changed.
type Mark struct {
	// Revision is that of the key's value; 0 if it had none.
	Revision uint64
	// Position is a committed number of the shard. Every later write of the key has a higher one.
	Position uint64
	// Loss is the last epoch in which the shard may have lost writes, or was copied without its deletions.
	Loss uint64
}

// Mark returns the mark of a key. It is valid once the request has been answered. A shard to which all replicas
// write has no marks, and neither has a nested transaction.
func (tx *Tx) Mark(key string) (m Mark, ok bool) {
	shard, ok := tx.shard.(ledValues)
	if !ok {
		return m, false
	}

	if i, exists := tx.find(key); exists {
		m.Revision = i.Revision()
	}
	committed, _ := shard.Position()
	m.Position = uint64(max(committed, tx.read))
	m.Loss = max(shard.Row().Alone, shard.ID().Generation)
	return m, true
}

// HasChanged reports whether a key was written, deleted or has expired since it was marked. In doubt it has.
func (tx *Tx) HasChanged(key string, since Mark) bool {
	now, ok := tx.Mark(key)
	if !ok || now.Revision != since.Revision || now.Loss != since.Loss {
		return true
	}
	if now.Revision != 0 {
		return false
	}

	// The key may have had a value in between. That leaves an expired value or a tombstone, until it is forgotten.
	if last, exists := tx.newest(key); exists {
		return last.Number > since.Position
	}
	_, forgotten := tx.shard.(ledValues).Position()
	return uint64(forgotten) > since.Position
}
