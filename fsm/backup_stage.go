package fsm

import (
	"slices"
	"strconv"
)

// MaxRestoredRevision bounds the revision that a restore may ask for, so that the numbers of entries keep within 62 bits.
const MaxRestoredRevision = 1 << 38

// Staging marks a keyspace into which a restore loads the keys of a backup, or a reshard those of another keyspace. No
// client can use it.
type Staging struct {
	// Attempt identifies the restore; it is empty for a reshard.
	Attempt string `json:"attempt"`
	// Name is the name that the keyspace gets when the restore is committed.
	Name string `json:"name"`
	// Replaces is the ID of the keyspace that has this name now; omitted if there is none.
	Replaces uint64 `json:"replaces,omitempty"`
	// Database is the Redis database number that the keyspace gets with its name, unless another one has it.
	Database *int `json:"database,omitempty"`
}

// CheckNotStaged refuses a keyspace that a restore or a reshard is filling.
func (k *Keyspace) CheckNotStaged() error {
	if k.Staged == nil {
		return nil
	}
	if k.IsReshardTarget() {
		return Errorf(Conflict, "keyspace", k.Name, "is the new layout of keyspace %s, which is being resharded", k.Staged.Name).
			WithHint("wait for that, or stop it: paceline keyspace reshard %s --abort", k.Staged.Name)
	}
	return Errorf(Conflict, "keyspace", k.Name, "belongs to an unfinished restore of keyspace %s", k.Staged.Name).
		WithHint("wait for the restore; if it has died: paceline keyspace delete %s", k.Name)
}

// StagedKeyspaces returns the keyspaces of unfinished restores.
func (s *State) StagedKeyspaces() []*Keyspace {
	return slices.DeleteFunc(collect(s.Keyspaces.All()), func(k *Keyspace) bool { return k.Staged == nil || k.IsReshardTarget() })
}

// StageKeyspace creates an empty keyspace for a restore, under a new ID and a temporary name. It deletes those of
// other attempts, so only the newest restore can be committed.
type StageKeyspace struct {
	// Keyspace is as the backup has it.
	Keyspace Keyspace `json:"keyspace"`
	Attempt  string   `json:"attempt"`
	// Replaces becomes [Staging.Replaces].
	Replaces uint64 `json:"replaces,omitempty"`
	// MinRevision is what the state's revision is raised to. Epochs are revisions, so every later write gets a higher
	// number than the restored entries.
	MinRevision uint64 `json:"minRevision"`
}

// Name implements [Command].
func (StageKeyspace) Name() string { return "StageKeyspace" }

// Apply implements [Command]; its value is the [*Keyspace].
func (c StageKeyspace) Apply(tx *Tx) (any, error) {
	k := c.Keyspace.withDefaults()
	if err := tx.ValidateKeyspace(&k); err != nil {
		return nil, err
	}
	if k.HasOwners() || c.Attempt == "" || c.MinRevision > MaxRestoredRevision {
		return nil, Errorf(Invalid, "keyspace", k.Name, "cannot be staged with owners, without an attempt, or above revision %d", uint64(MaxRestoredRevision))
	}

	for _, other := range tx.StagedKeyspaces() {
		if other.Staged.Attempt != c.Attempt || other.Staged.Name == k.Name {
			tx.dropKeyspace(other.Name)
		}
	}
	if err := tx.checkTotal(k.Shards); err != nil {
		return nil, Errorf(Exhausted, "cluster", "", "would have more than %d shards while keyspace %s is restored", MaxShards, k.Name).
			WithHint("live and restored keyspaces must fit together; delete a live one first")
	}

	tx.State.revision = max(tx.State.revision, c.MinRevision)
	k.Staged = &Staging{Attempt: c.Attempt, Name: k.Name, Replaces: c.Replaces, Database: k.Database}
	k.Database = nil
	k.forgetReshards()
	k.ID = tx.State.revision + 1
	k.Name = "restoring-" + strconv.FormatUint(k.ID, 10)
	if tx.Keyspaces.Has(k.Name) {
		return nil, Errorf(Conflict, "keyspace", k.Name, "exists already").WithHint("restore again")
	}

	if nodes := max(1, tx.Nodes.Len()); k.Replicas > nodes {
		k.Replicas = nodes
		k.MinInSync = min(k.MinInSync, max(1, nodes-1))
		k.Grows = nodes < usualReplicas
	}

	k.UpdatedAt = tx.Meta.Time
	tx.makeShards(&k)
	return tx.put(&tx.State.Keyspaces, &k), nil
}

func (tx *Tx) dropKeyspace(name string) {
	if k, exists := tx.Keyspaces.Get(name); exists {
		tx.dropReshardTarget(k)
	}
	tx.delPrefix(&tx.State.Shards, name+"/")
	tx.delPrefix(&tx.State.Replicas, name+"/")
	tx.del(&tx.State.Keyspaces, name)
}

// switchKeyspace puts a staged keyspace in the place of the one whose name it is to have. Every shard begins a new
// epoch, which is above all that the replaced keyspace has reached during the load.
func (tx *Tx) switchKeyspace(staged *Keyspace) {
	k := *staged
	k.Name = staged.Staged.Name
	k.Staged = nil
	live, _ := tx.Keyspaces.Get(k.Name)
	k.keepLinks(live)

	rows := collect(tx.Replicas.Prefix(staged.Name + "/"))
	tx.dropKeyspace(staged.Name)
	tx.dropKeyspace(k.Name)

	k.Database = staged.Staged.Database
	if _, isTaken := tx.KeyspaceOfDatabase(k.DatabaseNumber()); isTaken {
		k.Database = nil
	}

	for _, row := range rows {
		next := &ReplicaRow{Keyspace: k.Name, First: row.First, Shards: slices.Clone(row.Shards)}
		for n := range next.Shards {
			r := &next.Shards[n]
			if r.Epoch != 0 { // else nobody has had the shard yet
				r.Epoch = tx.State.revision + 1
				r.Version = r.Epoch
			}
		}
		tx.put(&tx.State.Replicas, next)
	}
	tx.put(&tx.State.Keyspaces, &k)
	tx.renewDurableEpochs(k.Durable)
}
