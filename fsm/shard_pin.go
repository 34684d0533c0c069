package fsm

import "strconv"

// PinShard asks for a shard to be owned by one instance. It writes only the pin: the leader plans the move, so the present
// owner releases the shard as in any other.
type PinShard struct {
	Keyspace string `json:"keyspace"`
	Shard    int    `json:"shard"`
	// Generation is that of the layout in which the shard has this number; nil for the present one.
	Generation *uint64 `json:"generation,omitempty"`
	Instance   string  `json:"instance"`
}

// Name implements [Command].
func (PinShard) Name() string { return "PinShard" }

// Apply implements [Command]; its value is the [*ShardView].
func (c PinShard) Apply(tx *Tx) (any, error) {
	k, err := tx.keyspaceOfPin(c.Keyspace, c.Generation)
	if err != nil {
		return nil, err
	}
	shard, err := tx.LookupShard(k, c.Shard)
	if err != nil {
		return nil, err
	}
	i, err := tx.Instances.Lookup(c.Instance)
	if err != nil {
		return nil, err
	}

	if err := tx.checkPin(k, shard, i); err != nil {
		return nil, err
	}
	return tx.setPin(k, c.Shard, i.ID)
}

// checkPin refuses a pin that the leader would not act on.
func (s *State) checkPin(k *Keyspace, shard *ShardView, i *Instance) error {
	const choose = "choose a healthy instance: paceline instance list --group %s"
	moves := shard.Owner != i.ID
	switch {
	case i.Group != k.Owners:
		return Errorf(Invalid, "instance", i.ID, "is not in group %s, which owns keyspace %s", k.Owners, k.Name).WithHint(choose, k.Owners)
	case i.State != Running:
		return Errorf(Conflict, "instance", i.ID, "is %s, so it cannot get a shard", i.State).WithHint(choose, k.Owners)
	case moves && i.Health != Healthy:
		return Errorf(Conflict, "instance", i.ID, "is not healthy, so it cannot get a shard").WithHint(choose, k.Owners)
	case !s.isMainInstance(i):
		return Errorf(Conflict, "instance", i.ID, "cannot get a shard, because its node is down or its version does not have the group's main traffic").
			WithHint("see `paceline group status %s`", k.Owners)
	case k.IsResharding():
		return Errorf(Conflict, "keyspace", k.Name, "is being resharded, which ends all pins").WithHint("pin the shard after the switch")
	case moves && k.Frozen:
		return Errorf(Conflict, "keyspace", k.Name, "is frozen, so a shard can only be pinned to its owner").
			WithHint("allow moves first: paceline keyspace update %s --frozen=false", k.Name)
	}
	return nil
}

func (s *State) isMainInstance(i *Instance) bool {
	for id := range s.ShardCandidates(i.Group) {
		if id == i.ID {
			return true
		}
	}
	return false
}

// UnpinShard returns a shard to the keyspace's placement. It changes nothing if the shard has no pin.
type UnpinShard struct {
	Keyspace string `json:"keyspace"`
	Shard    int    `json:"shard"`
	// Generation is as in [PinShard].
	Generation *uint64 `json:"generation,omitempty"`
}

// Name implements [Command].
func (UnpinShard) Name() string { return "UnpinShard" }

// Apply implements [Command]; its value is the [*ShardView].
func (c UnpinShard) Apply(tx *Tx) (any, error) {
	k, err := tx.keyspaceOfPin(c.Keyspace, c.Generation)
	if err != nil {
		return nil, err
	}
	return tx.setPin(k, c.Shard, "")
}

// keyspaceOfPin returns a keyspace whose pins the caller may change.
func (tx *Tx) keyspaceOfPin(name string, generation *uint64) (*Keyspace, error) {
	k, err := tx.Keyspaces.Lookup(name)
	if err != nil {
		return nil, err
	}

	if k.IsStored() {
		return nil, Errorf(Conflict, "keyspace", name, "is stored by the nodes; only the shards of a keyspace with owners can be pinned")
	}
	if err := tx.mayTouch("group", k.Owners); err != nil {
		return nil, err
	}
	if generation != nil && *generation != k.Generation {
		return nil, Errorf(Conflict, "keyspace", name, "has generation %d, not %d, so its shards may have other numbers", k.Generation, *generation).
			WithHint("look the shard up again: paceline shard list %s", name)
	}
	return k, nil
}

func (tx *Tx) setPin(k *Keyspace, shard int, instance string) (any, error) {
	err := tx.editShards(k, 1, func(int) int { return shard }, func(_ int, s *Shard) { s.Pin = instance })
	if err != nil {
		return nil, err
	}
	return tx.ViewShardAt(k, shard), nil
}

// activePin returns the instance that a shard is pinned to, or "" once that drains or has ended. No instance becomes
// active again except by a restore, which removes all pins.
func (s *State) activePin(shard Shard) string {
	if shard.Pin == "" {
		return ""
	}

	i, exists := s.Instances.Get(shard.Pin)
	if !exists || !i.State.Active() {
		return ""
	}
	return shard.Pin
}

// addPin names the shard and the instance of a pin. The table of shards is not audited.
func (a *AuditRecord) addPin(v *ShardView) {
	a.Rows = append(a.Rows, AuditRow{Table: TableShards, Key: v.Keyspace + "/" + strconv.Itoa(v.Shard)})
	if v.Pin != "" {
		a.Rows = append(a.Rows, AuditRow{Table: TableInstances, Key: v.Pin})
	}
}
