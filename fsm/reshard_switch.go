package fsm

import "slices"

// SwitchLayout ends a reshard: the copied shards take the place of their sources. A keyspace with owners needs no Seen: they must
// have released the shards that change, or have had the release timeout.
type SwitchLayout struct {
	Keyspace   string `json:"keyspace"`
	Generation uint64 `json:"generation"`
	// Seen is the revision of a state by which the leaders of all sources and targets have committed what they held, and
	// take no writes until their shards change. The targets had all of the sources by then.
	Seen uint64 `json:"seen"`
	// Keys becomes [Reshard.Keys].
	Keys int64 `json:"keys,omitempty"`
}

// Name implements [Command].
func (SwitchLayout) Name() string { return "SwitchLayout" }

// Apply implements [Command]; its value is the [*Keyspace]. The error is [StaleRevision] if a source or target has changed
// since Seen, or cannot take writes.
func (c SwitchLayout) Apply(tx *Tx) (any, error) {
	k, err := tx.Keyspaces.Lookup(c.Keyspace)
	if err != nil {
		return nil, err
	}
	if k.HasOwners() {
		return tx.switchOwned(k, c.Generation)
	}

	target, exists := tx.ReshardTarget(k)
	if !exists || target.Generation != c.Generation {
		return nil, errNotResharding(k)
	}

	old, shards := tx.ReplicasOf(k.Name), tx.ReplicasOf(target.Name)
	if err := c.checkHeld(k, old, shards); err != nil {
		return nil, err
	}

	next := k.WithLayout(target.Layout())
	next.Generation, next.FirstShards, next.Kept = c.Generation, 0, nil
	next.Reshard = k.Reshard.ended(ReshardSwitched, tx.Meta.Time)
	next.Reshard.Keys = c.Keys
	next.UpdatedAt = tx.Meta.Time

	now := tx.State.revision + 1
	for n := range shards {
		if from, _, isKept := k.Reshard.Unchanged.Origin(n); isKept {
			number, generation := k.StoredAs(from)
			next.Kept = next.Kept.Add(n, number, generation)
			shards[n] = old[from]
		} else {
			shards[n].Epoch = now // above all revisions that were copied
		}
		shards[n].Version = now // no earlier proposal fits a shard with another number
	}

	tx.dropKeyspace(target.Name)
	tx.replaceReplicas(k.Name, shards)
	return tx.put(&tx.State.Keyspaces, next), nil
}

func errNotResharding(k *Keyspace) error {
	return Errorf(StaleRevision, "keyspace", k.Name, "is no longer being resharded to that layout")
}

func (c SwitchLayout) checkHeld(k *Keyspace, sources, targets []Replicas) error {
	isHeld := func(r Replicas) bool { return r.Leader != 0 && r.Version <= c.Seen }

	for n, r := range sources {
		if k.IsReshardSource(n) && !isHeld(r) {
			return Errorf(StaleRevision, "shard", "", "%d of keyspace %s has changed, or has no leader", n, k.Name)
		}
	}
	for n, r := range targets {
		if k.Reshard.Fills(n) && (!isHeld(r) || len(r.InSync) < k.MinInSync) {
			return Errorf(StaleRevision, "shard", "", "%d of the new layout of keyspace %s has changed, or lacks replicas", n, k.Name)
		}
	}
	return nil
}

// replaceReplicas gives a keyspace other shards.
func (tx *Tx) replaceReplicas(keyspace string, shards []Replicas) {
	for _, row := range collect(tx.Replicas.Prefix(keyspace + "/")) {
		if row.First >= len(shards) {
			tx.del(&tx.State.Replicas, row.Key())
		}
	}

	first := 0
	for part := range slices.Chunk(shards, shardsInRow) {
		tx.put(&tx.State.Replicas, &ReplicaRow{Keyspace: keyspace, First: first, Shards: part})
		first += len(part)
	}
}

// StoredLayout is a layout with the names under which the nodes store its shards.
type StoredLayout struct {
	Layout Layout `json:"layout"`
	// These are the fields of [Keyspace].
	Generation  uint64   `json:"generation"`
	Kept        KeptRuns `json:"kept,omitempty"`
	FirstShards int      `json:"firstShards,omitempty"`
	Revision    uint64   `json:"revision"`
}

// StoredLayout returns what it takes to find the keyspace's shards on the nodes.
func (k *Keyspace) StoredLayout() StoredLayout {
	return StoredLayout{Layout: k.Layout(), Generation: k.Generation, Kept: k.Kept, FirstShards: k.FirstShards, Revision: k.Revision}
}

// HasLostSwitch reports whether a layout that a store has seen is newer than the keyspace's, and was lost by a recovery of
// the cluster. It is false once a shard has been recovered without it, because clients may have written since.
func (s *State) HasLostSwitch(k *Keyspace, l StoredLayout) bool {
	wasServed := func(r Replicas) bool { return !r.unknown() || r.Alone > l.Revision }
	return l.Generation > k.Generation && !slices.ContainsFunc(s.ReplicasOf(k.Name), wasServed)
}

// AdoptLayout repeats a switch that the cluster has lost with the end of its log. Nobody has the shards until they are recovered.
type AdoptLayout struct {
	Keyspace string       `json:"keyspace"`
	Stored   StoredLayout `json:"stored"`
}

// Name implements [Command].
func (AdoptLayout) Name() string { return "AdoptLayout" }

// Apply implements [Command]; its value is the [*Keyspace]. It changes nothing unless [State.HasLostSwitch].
func (c AdoptLayout) Apply(tx *Tx) (any, error) {
	k, err := tx.Keyspaces.Lookup(c.Keyspace)
	if err != nil {
		return nil, err
	}
	if k.HasOwners() || k.Staged != nil || !tx.HasLostSwitch(k, c.Stored) {
		return k, nil
	}

	next := k.WithLayout(c.Stored.Layout)
	if err := tx.ValidateKeyspace(next); err != nil {
		return nil, err
	}
	next.Generation, next.Kept, next.FirstShards = c.Stored.Generation, c.Stored.Kept, c.Stored.FirstShards
	next.Reshard = &Reshard{Generation: next.Generation, State: ReshardSwitched, StartedAt: tx.Meta.Time, EndedAt: tx.Meta.Time}
	next.UpdatedAt = tx.Meta.Time

	unknown := Replicas{Epoch: tx.State.revision + 1, Version: tx.State.revision + 1}
	tx.dropReshardTarget(k)
	tx.replaceReplicas(k.Name, slices.Repeat([]Replicas{unknown}, max(0, next.Shards)))
	return tx.put(&tx.State.Keyspaces, next), nil
}
