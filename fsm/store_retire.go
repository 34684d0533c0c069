package fsm

import "slices"

// StoreWitness is a store that was serving when it was asked, so it has read and checked its whole log.
type StoreWitness struct {
	Number uint64 `json:"number"`
	// Since is that of the store's row before it was asked. If it has changed, another process has the store.
	Since uint64 `json:"since"`
}

// LastCopies lists what only a node's store may have.
type LastCopies struct {
	// Keyspaces have shards without another in-sync replica.
	Keyspaces []string
	// Multi are keyspaces in which the store accepted writes without waiting for other replicas.
	Multi []string
	// Unconfirmed are the nodes that have the other in-sync replicas of some shard, none of which was confirmed.
	Unconfirmed []string
}

// None reports whether confirmed stores have all that the node's store may have.
func (l LastCopies) None() bool { return len(l.Keyspaces)+len(l.Multi)+len(l.Unconfirmed) == 0 }

// LastCopiesOn returns what may be lost with the files of a node's store, if only the confirmed stores count. Damaged
// files do not say which store they are, so the stores that no node has count as this node's, too.
func (s *State) LastCopiesOn(node string, confirmed func(*Store) bool) (last LastCopies) {
	own := uint64(0)
	others := map[uint64]*Store{}
	for _, store := range s.Stores.All() {
		if store.Node == node {
			own = store.Number
		} else if store.Node != "" {
			others[store.Number] = store
		}
	}

	for name, k := range s.Keyspaces.All() {
		if k.InMemory || k.IsReshardTarget() {
			continue
		}

		for _, r := range s.ReplicasOf(name) {
			var elsewhere []*Store
			for _, number := range r.InSync {
				if store, has := others[number]; has {
					elsewhere = append(elsewhere, store)
				}
			}

			switch {
			case len(elsewhere) == len(r.InSync) && !r.unknown():
			case len(elsewhere) == 0:
				last.Keyspaces = addSorted(last.Keyspaces, name)
			case k.Multi() && slices.Contains(r.InSync, own):
				last.Multi = addSorted(last.Multi, name)
			case !slices.ContainsFunc(elsewhere, confirmed):
				for _, store := range elsewhere {
					last.Unconfirmed = addSorted(last.Unconfirmed, store.Node)
				}
			}
		}
	}
	return last
}

// addSorted adds a name to a sorted set.
func addSorted(set []string, name string) []string {
	at, has := slices.BinarySearch(set, name)
	if has {
		return set
	}
	return slices.Insert(set, at, name)
}

// RetireStore takes a damaged store out of all in-sync sets, if witnesses have every shard of it. Only then
// may its node set the files aside. See ADR 50.
type RetireStore struct {
	Node string `json:"node"`
	// Incarnation is that of the node.
	Incarnation uint64 `json:"incarnation"`
	// Since is that of the store which is attached to the node; 0 if none is.
	Since     uint64         `json:"since,omitempty"`
	Witnesses []StoreWitness `json:"witnesses,omitempty"`
}

// Name implements [Command].
func (RetireStore) Name() string { return "RetireStore" }

// Confirms reports whether a store is one of the witnesses, and still has the process that responded.
func (c RetireStore) Confirms(s *State, store *Store) bool {
	n, has := s.Nodes.Get(store.Node)
	return has && n.State != NodeStateDown && slices.Contains(c.Witnesses, StoreWitness{Number: store.Number, Since: store.Since})
}

// Apply implements [Command]; it has no value.
func (c RetireStore) Apply(tx *Tx) (any, error) {
	node, err := tx.Nodes.Lookup(c.Node)
	if err != nil {
		return nil, err
	}

	own, isAttached := tx.StoreOn(c.Node)
	if !isAttached {
		own = &Store{}
	}
	if node.Incarnation != c.Incarnation || own.Since != c.Since {
		return nil, Errorf(Conflict, "node", c.Node, "has restarted or reopened its store since this request")
	}

	confirmed := func(store *Store) bool { return c.Confirms(tx.State, store) }
	if !tx.LastCopiesOn(c.Node, confirmed).None() {
		return nil, Errorf(Conflict, "node", c.Node, "may hold the last copy of some data")
	}

	if isAttached { // a late proposal that the store join a shard is dropped
		tx.edit(&tx.State.Stores, own, func(s *Store) { s.Since = tx.State.revision + 1 })
	}
	tx.editReplicas(func(k *Keyspace, _ int, r *Replicas) bool {
		if k.InMemory || !slices.Contains(r.InSync, own.Number) {
			return false
		}

		r.InSync = slices.DeleteFunc(slices.Clone(r.InSync), func(number uint64) bool { return number == own.Number })
		if r.Leader == own.Number {
			r.Leader = tx.firstConfirmed(r.InSync, confirmed)
			r.Epoch = 0
		}
		if len(r.InSync) < k.MinInSync { // writes that wait for this store must not be acknowledged without it
			r.Epoch = 0
		}
		return true
	})
	return nil, nil
}

// firstConfirmed returns the first of some stores that is confirmed, 0 for none.
func (s *State) firstConfirmed(numbers []uint64, confirmed func(*Store) bool) uint64 {
	for _, number := range numbers {
		if store, has := s.storeNumbered(number); has && confirmed(store) {
			return number
		}
	}
	return 0
}
