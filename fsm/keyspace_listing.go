package fsm

import "iter"

// ListedKeyspaces returns the keyspaces that users see: all but the targets of reshards.
func (s *State) ListedKeyspaces() iter.Seq2[string, *Keyspace] {
	return func(yield func(string, *Keyspace) bool) {
		for name, k := range s.Keyspaces.All() {
			if !k.IsReshardTarget() && !yield(name, k) {
				return
			}
		}
	}
}

// ListedName is the name to put into a command: for the target of a reshard, that of the keyspace being resharded.
func (k *Keyspace) ListedName() string {
	if k.IsReshardTarget() {
		return k.Staged.Name
	}
	return k.Name
}

// Title names the keyspace in a sentence.
func (k *Keyspace) Title() string {
	if k.IsReshardTarget() {
		return "the new layout of keyspace " + k.Staged.Name
	}
	return "keyspace " + k.Name
}

func changesReshardTarget(c Change) bool {
	if c.Table != TableKeyspaces {
		return false
	}

	row := c.New()
	if c.Removed() {
		row = c.Old()
	}
	return row.(*Keyspace).IsReshardTarget()
}
