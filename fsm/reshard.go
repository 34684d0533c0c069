package fsm

import (
	"slices"
	"strconv"
	"time"
)

// The states of a [Reshard].
//
//	BeginReshard ─► copying ─SwitchLayout─► switched
//	                   └─────AbortReshard─► aborted
//
// A keyspace with owners is releasing instead of copying. [SplitShards] is switched at once.
const (
	ReshardCopying   = "copying"
	ReshardReleasing = "releasing"
	ReshardSwitched  = "switched"
	ReshardAborted   = "aborted"
)

const maxReshardReason = 512

// Reshard is a change of a keyspace's layout: the one under way, or else the last one.
type Reshard struct {
	// Generation identifies the reshard and its new layout. A split in place leaves the keyspace's generation as it is.
	Generation uint64 `json:"generation"`
	// State is "copying" ("releasing" if the keyspace has owners), "switched" or "aborted".
	State string `json:"state"`
	// To is the new layout, until the reshard has ended.
	To *Layout `json:"to,omitempty"`
	// Unchanged are the shards of the new layout that need no copy, until the reshard has ended.
	Unchanged KeptRuns `json:"unchanged,omitempty"`
	// Keys is how many keys were copied, once the layout is switched.
	Keys int64 `json:"keys,omitempty"`
	// Paused is how long writes waited for the switch. It is recorded just after the switch, unless the leader changes then.
	Paused Duration `json:"paused,omitzero"`
	// Reason says why the reshard was aborted.
	Reason string `json:"reason,omitempty"`

	// StartedAt is when the reshard began.
	StartedAt time.Time `json:"startedAt"`
	// EndedAt is when it was switched or aborted.
	EndedAt time.Time `json:"endedAt,omitzero"`
}

// IsResharding reports whether a reshard is under way.
func (k *Keyspace) IsResharding() bool { return k.Reshard != nil && k.Reshard.To != nil }

// IsReshardTarget reports whether the keyspace is the new layout of another one, which is being copied.
func (k *Keyspace) IsReshardTarget() bool { return k.Staged != nil && k.Generation != 0 }

func reshardTargetName(generation uint64) string {
	return "resharding-" + strconv.FormatUint(generation, 10)
}

// ReshardTarget returns the staged keyspace into which a keyspace is being copied.
func (s *State) ReshardTarget(k *Keyspace) (*Keyspace, bool) {
	if !k.IsResharding() || k.HasOwners() {
		return nil, false
	}
	return s.Keyspaces.Get(reshardTargetName(k.Reshard.Generation))
}

// IsReshardSource reports whether a reshard replaces a shard of the present layout.
func (k *Keyspace) IsReshardSource(shard int) bool {
	if !k.IsResharding() {
		return false
	}
	_, isUnchanged := k.Reshard.Unchanged.Successor(shard, 0)
	return !isUnchanged
}

// Fills reports whether the reshard copies into a shard of the new layout.
func (r *Reshard) Fills(shard int) bool {
	_, _, isUnchanged := r.Unchanged.Origin(shard)
	return !isUnchanged
}

// CheckReshard refuses a layout, as [Keyspace.CompleteLayout] returns it, that the keyspace cannot get at the newest
// feature level.
func (k *Keyspace) CheckReshard(to Layout) error { return k.checkReshard(to, (*Keyspace).Validate) }

// CheckReshard is [Keyspace.CheckReshard] at the cluster's feature level.
func (s *State) CheckReshard(k *Keyspace, to Layout) error {
	return k.checkReshard(to, s.ValidateKeyspace)
}

func (k *Keyspace) checkReshard(to Layout, validate func(*Keyspace) error) error {
	if err := k.CheckNotStaged(); err != nil {
		return err
	}
	if k.Multi() {
		return Errorf(NotOffered, "keyspace", k.Name, "takes writes at all of its replicas, so no leader can pause them for a change of its layout").
			WithHint("create another keyspace, and move the data: paceline kv export %s | paceline kv import OTHER", k.Name)
	}
	if to.Numeric && !k.Numeric {
		return Errorf(Conflict, "keyspace", k.Name, "cannot become numeric, because it may have keys that are not numbers").
			WithHint("create another keyspace, and move the data: paceline kv export %s | paceline kv import OTHER", k.Name)
	}
	if k.IsResharding() && !k.Reshard.To.Equal(to) {
		return Errorf(Conflict, "keyspace", k.Name, "is being resharded to another layout").
			WithHint("wait for that, or stop it: paceline keyspace reshard %s --abort", k.Name)
	}

	next := k.WithLayout(to)
	if !next.withDefaults().hasLayout(to) {
		return Errorf(Invalid, "keyspace", k.Name, "needs a strategy and a number of shards")
	}
	return validate(next)
}

func (k Keyspace) hasLayout(l Layout) bool { return k.Layout().Equal(l) }

// BeginReshard begins to change the layout of a keyspace. It changes nothing if the keyspace has that layout, or is
// getting it.
type BeginReshard struct {
	Keyspace string `json:"keyspace"`
	To       Layout `json:"to"`
	// Unchanged are the shards that have the same keys in both layouts.
	Unchanged KeptRuns `json:"unchanged,omitempty"`
	// IfRevision is that of the keyspace from which Unchanged was computed.
	IfRevision uint64 `json:"ifRevision"`
}

// Name implements [Command].
func (BeginReshard) Name() string { return "BeginReshard" }

// Apply implements [Command]; its value is the [*Keyspace].
func (c BeginReshard) Apply(tx *Tx) (any, error) {
	k, err := tx.Keyspaces.Lookup(c.Keyspace)
	if err != nil {
		return nil, err
	}
	if err := tx.CheckReshard(k, c.To); err != nil {
		return nil, err
	}
	if k.IsResharding() || k.hasLayout(c.To) {
		return k, nil
	}
	if err := tx.checkRevision("keyspace", k.Name, &c.IfRevision, k.Revision); err != nil {
		return nil, err
	}
	if !c.Unchanged.fit(k.Shards, c.To.Shards) || slices.ContainsFunc(c.Unchanged, func(r KeptRun) bool { return r.Generation != 0 }) {
		return nil, Errorf(Invalid, "keyspace", k.Name, "does not have the shards that are to stay unchanged")
	}

	r := &Reshard{Generation: tx.State.revision + 1, State: ReshardCopying, To: &c.To, Unchanged: c.Unchanged, StartedAt: tx.Meta.Time}
	if k.HasOwners() {
		return tx.beginReleasing(k, r)
	}
	if err := tx.stageLayout(k, r); err != nil {
		return nil, err
	}
	return tx.edit(&tx.State.Keyspaces, k, func(k *Keyspace) { k.Reshard = r }), nil
}

// stageLayout creates the keyspace that a reshard fills.
func (tx *Tx) stageLayout(k *Keyspace, r *Reshard) error {
	name := reshardTargetName(r.Generation)
	switch {
	case tx.Keyspaces.Has(name):
		return Errorf(StaleRevision, "keyspace", name, "exists already").WithHint("try again")
	case tx.NeedsRecovery(k.Name):
		return errNeedsRecovery(k)
	case k.Division() != 0 && len(r.Unchanged) > 0:
		return Errorf(Invalid, "keyspace", k.Name, "was split, so all of its shards must be copied")
	case tx.checkTotal(r.To.Shards) != nil:
		return Errorf(Exhausted, "cluster", "", "would have more than %d shards while keyspace %s is resharded", MaxShards, k.Name).
			WithHint("both layouts must fit together; choose fewer shards")
	}

	staged := Keyspace{
		Name: name, ID: r.Generation, Generation: r.Generation, Staged: &Staging{Name: k.Name, Replaces: k.ID},
		Replicas: k.Replicas, MinInSync: k.MinInSync, Grows: k.Grows, InMemory: k.InMemory, Placement: k.Placement,
		CreatedAt: tx.Meta.Time, UpdatedAt: tx.Meta.Time,
	}
	target := staged.WithLayout(*r.To)
	tx.makeShards(target)
	tx.put(&tx.State.Keyspaces, target)
	return nil
}

// NeedsRecovery reports whether nobody knows who has the data of a shard of a keyspace, as after a recovery of the cluster.
func (s *State) NeedsRecovery(keyspace string) bool {
	return slices.ContainsFunc(s.ReplicasOf(keyspace), func(r Replicas) bool { return r.unknown() })
}

func errNeedsRecovery(k *Keyspace) error {
	return Errorf(Conflict, "keyspace", k.Name, "has not been recovered since the recovery of the cluster").
		WithHint("run `paceline keyspace recover %s` first", k.Name)
}

// AbortReshard ends a reshard, and deletes what it has copied. It changes nothing if none is under way.
type AbortReshard struct {
	Keyspace string `json:"keyspace"`
	// Generation names the reshard; 0 for any.
	Generation uint64 `json:"generation,omitempty"`
	Reason     string `json:"reason,omitempty"`
}

// Name implements [Command].
func (AbortReshard) Name() string { return "AbortReshard" }

// Apply implements [Command]; its value is the [*Keyspace].
func (c AbortReshard) Apply(tx *Tx) (any, error) {
	k, err := tx.Keyspaces.Lookup(c.Keyspace)
	if err != nil {
		return nil, err
	}
	if len(c.Reason) > maxReshardReason {
		return nil, Errorf(Invalid, "keyspace", k.Name, "cannot record a reason of more than %d bytes", maxReshardReason)
	}
	if !k.IsResharding() || (c.Generation != 0 && c.Generation != k.Reshard.Generation) {
		return k, nil
	}
	if tx.NeedsRecovery(k.Name) { // the switch may be among the lost entries, and the copy then has the only data
		return nil, errNeedsRecovery(k)
	}

	return tx.abortCopy(k, c.Reason), nil
}

func (tx *Tx) abortCopy(k *Keyspace, reason string) *Keyspace {
	tx.dropReshardTarget(k)
	ended := k.Reshard.ended(ReshardAborted, tx.Meta.Time)
	ended.Reason = reason
	return tx.edit(&tx.State.Keyspaces, k, func(k *Keyspace) { k.Reshard = ended })
}

// replicateTargetLike gives the target of a keyspace's reshard the keyspace's replicas and placement.
func (tx *Tx) replicateTargetLike(k *Keyspace) {
	target, exists := tx.ReshardTarget(k)
	if !exists {
		return
	}

	tx.edit(&tx.State.Keyspaces, target, func(t *Keyspace) {
		t.Replicas, t.MinInSync = k.Replicas, k.MinInSync
		t.Grows, t.Placement = k.Grows, k.Placement
	})
}

func (r *Reshard) ended(state string, at time.Time) *Reshard {
	return &Reshard{Generation: r.Generation, State: state, StartedAt: r.StartedAt, EndedAt: at}
}

func (tx *Tx) dropReshardTarget(k *Keyspace) {
	if target, exists := tx.ReshardTarget(k); exists {
		tx.dropKeyspace(target.Name)
	}
}

// RecordReshardPause records how long writes waited for the switch to a layout.
type RecordReshardPause struct {
	Keyspace   string   `json:"keyspace"`
	Generation uint64   `json:"generation"`
	Paused     Duration `json:"paused"`
}

// Name implements [Command].
func (RecordReshardPause) Name() string { return "RecordReshardPause" }

// Apply implements [Command]; its value is the [*Keyspace].
func (c RecordReshardPause) Apply(tx *Tx) (any, error) {
	k, err := tx.Keyspaces.Lookup(c.Keyspace)
	if err != nil {
		return nil, err
	}
	if k.Reshard == nil || k.Reshard.Generation != c.Generation || k.Reshard.State != ReshardSwitched {
		return k, nil
	}

	r := *k.Reshard
	r.Paused = c.Paused
	return tx.edit(&tx.State.Keyspaces, k, func(k *Keyspace) { k.Reshard = &r }), nil
}
