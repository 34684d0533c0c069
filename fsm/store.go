package fsm

import "slices"

// Store is what one disk holds: a node's replicas of shards. An emptied disk is a new store,
// so nobody takes it for one that has what was acknowledged.
type Store struct {
	// ID is what the node called the store when it made it.
	ID string `json:"id"`
	// Number stands for the store in the rows of shards. It never comes again.
	Number uint64 `json:"number"`
	// Node has the store; "" when it has another one now.
	Node string `json:"node,omitempty"`
	// Opened is the process that opened the store last.
	Opened uint64 `json:"opened"`
	// Since is the revision at which that process attached it.
	Since    uint64 `json:"since"`
	Revision uint64 `json:"revision"`
}

var storeTable = tableSpec[Store]{
	Name: TableStores, Noun: "store",
	Key: func(s *Store) string { return s.ID },
}

func (s *Store) revision() *uint64 { return &s.Revision }

// StoreOn returns the store that is attached to a node.
func (s *State) StoreOn(node string) (*Store, bool) {
	return find(&s.Stores, func(st *Store) bool { return st.Node == node })
}

// AttachStore says that a process of a node has opened its store, and takes part from now on.
type AttachStore struct {
	Node string `json:"node"`
	// Incarnation is that of the node.
	Incarnation uint64 `json:"incarnation"`
	Store       string `json:"store"`
	// Opened is the process that opened the store before this one, as the disk has it, and
	// Process is this one, which the disk has noted already.
	Opened  uint64 `json:"opened,omitempty"`
	Process uint64 `json:"process"`
}

// Name implements [Command].
func (AttachStore) Name() string { return "AttachStore" }

// Apply implements [Command]; its value is the [*Store]. A disk that has missed a process was
// restored from a backup, and lacks what that process has acknowledged: the error is
// [StaleRevision], and the store needs a new id.
func (c AttachStore) Apply(tx *Tx) (any, error) {
	node, err := tx.Nodes.Lookup(c.Node)
	if err != nil {
		return nil, err
	}
	if node.Incarnation != c.Incarnation {
		return nil, Errorf(Conflict, "node", c.Node, "is registered by another process")
	}
	if !ValidName(c.Store) || c.Process <= c.Opened {
		return nil, Errorf(Invalid, "store", c.Store, "has no id, or no process that is newer than the last")
	}
	old, exists := tx.Stores.Get(c.Store)
	if exists && old.Opened == c.Process {
		return old, nil
	}
	if exists && old.Opened > c.Opened {
		return nil, Errorf(StaleRevision, "store", c.Store, "was opened by a process that its disk does not know")
	}
	gone := uint64(0)
	if other, has := tx.StoreOn(c.Node); has && other.ID != c.Store {
		gone = other.Number
		tx.edit(&tx.State.Stores, other, func(s *Store) { s.Node = "" })
	}
	next := tx.State.revision + 1
	s := Store{ID: c.Store, Number: next}
	if exists {
		s = *old
	}
	s.Node, s.Opened, s.Since = c.Node, c.Process, next
	tx.put(&tx.State.Stores, &s)
	tx.leadAfterAttach(s.Number, gone)
	tx.growKeyspaces()
	tx.dropUnusedStores()
	return &s, nil
}

// leadAfterAttach appoints leaders after a node has attached a store in the place of another.
// Where the store led it leads in a new epoch: it may have lost a tail that others hold.
func (tx *Tx) leadAfterAttach(store, gone uint64) {
	tx.editReplicas(func(k *Keyspace, _ int, r *Replicas) bool {
		switch {
		case k.InMemory:
			return tx.loseMemory(k, r, store, gone)
		case r.Leader == store, r.Leader == 0 && slices.Contains(r.InSync, store):
			r.Leader = store
		case r.Leader != 0 && r.Leader == gone:
			r.Leader = tx.attachedOf(r.InSync)
		default:
			return false
		}
		r.Epoch = 0
		return true
	})
}

// attachedOf returns one of some stores that a node has, 0 for none.
func (tx *Tx) attachedOf(stores []uint64) (found uint64) {
	for _, s := range tx.Stores.All() {
		if s.Node != "" && slices.Contains(stores, s.Number) {
			found = s.Number
		}
	}
	return found
}

// loseMemory takes stores out of a shard that is kept in memory, because their processes have ended. If too few are left,
// the writes that wait for the others must not count: a new epoch ends them.
func (tx *Tx) loseMemory(k *Keyspace, r *Replicas, ended ...uint64) (changed bool) {
	left := slices.DeleteFunc(slices.Clone(r.InSync), func(s uint64) bool { return slices.Contains(ended, s) })
	changed = len(left) < len(r.InSync)
	if r.InSync = left; changed && slices.Contains(ended, r.Leader) {
		r.Leader, r.Epoch = tx.attachedOf(left), 0
	}
	if changed && len(left) < k.MinInSync {
		r.Epoch = 0
	}
	return tx.beginAnew(r) || changed
}

// beginAnew has a shard that was kept in memory, and that no store has any more, begin again, empty.
func (tx *Tx) beginAnew(r *Replicas) bool {
	if len(r.InSync) > 0 || r.Version == 0 {
		return false
	}
	first := uint64(0)
	for _, node := range slices.Backward(r.Target) {
		if s, has := tx.StoreOn(node); has && (first == 0 || tx.leads(s.Number)) {
			first = s.Number
		}
	}
	if first != 0 {
		r.Leader, r.InSync, r.Epoch, r.Alone, r.Anew = first, []uint64{first}, 0, newEpoch, newEpoch
	}
	return first != 0
}

// dropUnusedStores forgets the stores that no node has, and no shard needs.
func (tx *Tx) dropUnusedStores() {
	used := map[uint64]bool{}
	for _, row := range tx.Replicas.All() {
		for _, r := range row.Shards {
			if r.unknown() {
				return
			}
			for _, s := range r.InSync {
				used[s] = true
			}
		}
	}
	for _, s := range collect(tx.Stores.All()) {
		if s.Node == "" && !used[s.Number] {
			tx.del(&tx.State.Stores, s.ID)
		}
	}
}
