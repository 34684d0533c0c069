package fsm

import "cmp"

// SplitShards divides each shard of a keyspace into several, whose data the nodes keep. The parts are where the
// shard was, and have leaders in new epochs. No data moves: each store divides what it has when it sees the rows.
type SplitShards struct {
	Keyspace string `json:"keyspace"`
	// Shards is how many there are to be: a power of two.
	Shards int `json:"shards"`
	// Seen is the revision of a state by which every leader has committed all that it held, and takes no writes
	// until its shard changes. So no write is divided of which only a part is kept. It is 0 after a recovery of the cluster,
	// when no shard has a leader.
	Seen uint64 `json:"seen,omitempty"`
}

// Name implements [Command].
func (SplitShards) Name() string { return "SplitShards" }

// Apply implements [Command]; its value is the [*Keyspace]. The error is [StaleRevision] if a shard has changed since
// Seen, or has no leader.
func (c SplitShards) Apply(tx *Tx) (any, error) {
	k, err := tx.Keyspaces.Lookup(c.Keyspace)
	if err != nil {
		return nil, err
	}
	if c.Seen == 0 && k.IsResharding() && tx.NeedsRecovery(k.Name) {
		k = tx.abortCopy(k, "a split followed it before the cluster was recovered") // the log has lost that abort, too
	}
	if err := k.CheckSplit(c.Shards); err != nil || c.Shards == k.Shards {
		return k, err
	}
	if err := tx.checkTotal(c.Shards - k.Shards); err != nil {
		return nil, err
	}
	old := tx.ReplicasOf(k.Name)
	for n, r := range old {
		if known := r.Epoch != 0 && !r.unknown(); known && (r.Version > c.Seen || r.Leader == 0) {
			return nil, Errorf(StaleRevision, "shard", "", "%d of keyspace %s has changed, or has no leader", n, k.Name).WithHint("try again")
		}
	}
	parts := c.Shards / k.Shards
	for first := 0; first < c.Shards; first += shardsInRow {
		row := &ReplicaRow{Keyspace: k.Name, First: first, Shards: make([]Replicas, min(shardsInRow, c.Shards-first))}
		for n := range row.Shards {
			r := old[(first+n)/parts]
			if r.Epoch != 0 { // else nobody has had the shard yet
				r.Epoch, r.Version = tx.State.revision+1, tx.State.revision+1
			}
			row.Shards[n] = r
		}
		tx.put(&tx.State.Replicas, row)
	}
	return tx.edit(&tx.State.Keyspaces, k, func(k *Keyspace) {
		k.FirstShards = cmp.Or(k.FirstShards, k.Shards)
		k.Shards, k.UpdatedAt = c.Shards, tx.Meta.Time
		if tx.Level() >= LevelSafeguards {
			k.Reshard = &Reshard{Generation: tx.State.revision + 1, State: ReshardSwitched, StartedAt: tx.Meta.Time, EndedAt: tx.Meta.Time}
		}
	}), nil
}

// CheckSplit refuses a number of shards that the keyspace cannot get by splitting those that it has.
func (k *Keyspace) CheckSplit(shards int) error {
	move := func(e *Error) error {
		return e.WithHint("create another keyspace, and move the data: paceline kv export %s | paceline kv import OTHER", k.Name)
	}
	switch {
	case k.HasOwners():
		return Errorf(Conflict, "keyspace", k.Name, "has its data with the instances of group %s, which cannot divide it", k.Owners).
			WithHint("create another keyspace with more shards, and have the application move its data")
	case k.IsResharding() || k.IsReshardTarget():
		return Errorf(Conflict, "keyspace", k.Name, "is being resharded").WithHint("wait for that, or stop it: paceline keyspace reshard %s --abort", k.Name)
	case len(k.Kept) > 0:
		return Errorf(Conflict, "keyspace", k.Name, "has shards of an earlier layout, which can only be divided by copying them")
	case k.Multi():
		return move(Errorf(NotOffered, "keyspace", k.Name, "takes writes at all of its replicas; its shards cannot be split"))
	case k.Strategy != ByHash:
		return move(Errorf(Conflict, "keyspace", k.Name, "is divided by %s; only shards by hash can be split", k.Strategy))
	case !isPowerOfTwo(k.Shards): // the names of replicas and the cursors of scans rely on shards of equal width
		return Errorf(Conflict, "keyspace", k.Name, "has %d shards; only a power of two can be split in place", k.Shards)
	case !isSplitCount(shards):
		return Errorf(Invalid, "keyspace", k.Name, "cannot have %d shards; it must be a power of two between %d and %d", shards, leastShards, HashSlots)
	case shards < k.Shards:
		return move(Errorf(Conflict, "keyspace", k.Name, "has %d shards, and cannot get fewer", k.Shards))
	}
	return nil
}

// Division tells a division of the keys from those before: it is how many shards there are, and 0 before the first split.
func (k *Keyspace) Division() int {
	if k.FirstShards == 0 {
		return 0
	}
	return k.Shards
}
