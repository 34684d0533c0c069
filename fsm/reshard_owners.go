package fsm

import "slices"

// A reshard of a keyspace with owners copies nothing: the application moves its data after the switch. Until then, the
// owners of the shards that change are asked to release them, and get no successors.

// beginReleasing starts a reshard, and cancels the moves of the shards that it replaces.
func (tx *Tx) beginReleasing(k *Keyspace, r *Reshard) (*Keyspace, error) {
	if err := tx.checkTotal(r.To.Shards - k.Shards); err != nil {
		return nil, err
	}

	r.State = ReshardReleasing
	k = tx.edit(&tx.State.Keyspaces, k, func(k *Keyspace) { k.Reshard = r })
	return k, tx.editShards(k, k.Shards, func(n int) int { return n }, func(n int, s *Shard) {
		if k.IsReshardSource(n) {
			s.Next, s.Asked = "", 0
		}
	})
}

// IsReleased reports whether no living instance owns a shard that the keyspace's reshard replaces.
func (s *State) IsReleased(k *Keyspace) bool {
	for n, shard := range s.ShardsOf(k.Name) {
		if k.IsReshardSource(n) && s.OwnsShards(k.Owners, shard.Owner) {
			return false
		}
	}
	return true
}

// switchOwned gives a keyspace with owners its new layout. The new shards have no owner yet.
func (tx *Tx) switchOwned(k *Keyspace, generation uint64) (*Keyspace, error) {
	if !k.IsResharding() || k.Reshard.Generation != generation {
		return nil, errNotResharding(k)
	}
	if !tx.IsReleased(k) && tx.Meta.Time.Sub(k.Reshard.StartedAt) < k.ReleaseTimeout.Std() {
		return nil, Errorf(StaleRevision, "keyspace", k.Name, "has shards whose owners still have time to release them")
	}

	old := tx.ShardsOf(k.Name)
	var unowned Shard // any old shard may have had its keys
	for _, s := range old {
		unowned.Epoch = max(unowned.Epoch, s.Epoch)
	}
	tx.give(&unowned, "")

	shards := slices.Repeat([]Shard{unowned}, k.Reshard.To.Shards)
	for n := range shards {
		from, _, isUnchanged := k.Reshard.Unchanged.Origin(n)
		if !isUnchanged {
			continue
		}

		shards[n] = old[from]
		shards[n].Pin = ""
		if from != n {
			shards[n].Renumbered = generation
		}
	}
	tx.replaceShards(k.Name, shards)

	next := k.WithLayout(*k.Reshard.To)
	next.Generation = generation
	next.Reshard = k.Reshard.ended(ReshardSwitched, tx.Meta.Time)
	next.UpdatedAt = tx.Meta.Time
	return tx.put(&tx.State.Keyspaces, next), nil
}

// replaceShards gives a keyspace with owners other shards.
func (tx *Tx) replaceShards(keyspace string, shards []Shard) {
	for _, row := range collect(tx.Shards.Prefix(keyspace + "/")) {
		if row.First >= len(shards) {
			tx.del(&tx.State.Shards, shardRowKey(keyspace, row.First))
		}
	}

	first := 0
	for part := range slices.Chunk(shards, shardsInRow) {
		tx.put(&tx.State.Shards, &ShardRow{Keyspace: keyspace, First: first, Shards: part})
		first += len(part)
	}
}

// reservedShards is how many shards a keyspace counts towards [MaxShards]. One with owners has no staged keyspace that would
// count those of its next layout.
func (k *Keyspace) reservedShards() int {
	if k.HasOwners() && k.IsResharding() {
		return max(k.Shards, k.Reshard.To.Shards)
	}
	return k.Shards
}
