package fsm

import (
	"cmp"
	"math"
	"slices"
)

// Replicas says which stores have a shard that the nodes keep themselves. What is still to be
// done follows from the row; no stage of a move is stored:
//
//	             target ⊄ in sync          leader ≠ target[0]      in sync ⊄ target
//	settled ─PlanReplicas─► joining ─Add─► handing over ─Lead─► leaving ─Drop─► settled
type Replicas struct {
	// Epoch is the revision at which the leader was appointed, or started again. It is 0 for a
	// shard that nobody has had yet.
	Epoch uint64 `json:"e,omitempty"`
	// Version is the revision at which this shard changed last.
	Version uint64 `json:"v,omitempty"`
	// Leader is the number of a store; 0 while no store in sync is attached to a node.
	Leader uint64 `json:"l,omitempty"`
	// InSync are the stores that have every acknowledged write.
	InSync []uint64 `json:"i,omitempty"`
	// Alone is the epoch in which a store was made the only one in sync, because the others were
	// lost. What others have from before may never have been there.
	Alone uint64 `json:"a,omitempty"`
	// Anew is the epoch in which a shard in memory began again, empty.
	Anew uint64 `json:"n,omitempty"`
	// Target are the nodes that should have the shard, the leader first.
	Target []string `json:"t,omitempty"`
}

// ReplicaRow is a run of a keyspace's shards.
type ReplicaRow struct {
	Keyspace string     `json:"keyspace"`
	First    int        `json:"first"`
	Shards   []Replicas `json:"shards"`
	Revision uint64     `json:"revision"`
}

var replicaTable = tableSpec[ReplicaRow]{
	Name: TableReplicas, Noun: "shard",
	Key: func(r *ReplicaRow) string { return shardRowKey(r.Keyspace, r.First) },
}

func (r *ReplicaRow) revision() *uint64 { return &r.Revision }

// Key is what the row is called in its table.
func (r *ReplicaRow) Key() string { return shardRowKey(r.Keyspace, r.First) }

// ReplicasOf returns the shards of a keyspace, whose data the nodes keep, by their numbers.
func (s *State) ReplicasOf(keyspace string) []Replicas {
	var list []Replicas
	for _, row := range s.Replicas.Prefix(keyspace + "/") {
		list = append(list, row.Shards...)
	}
	return list
}

// ReplicasAt returns who has a shard of a keyspace.
func (s *State) ReplicasAt(keyspace string, shard int) (Replicas, bool) {
	row, has := s.Replicas.Get(shardRowKey(keyspace, shard))
	if !has || shard-row.First >= len(row.Shards) {
		return Replicas{}, false
	}
	return row.Shards[shard-row.First], true
}

// NodeWith returns the node that has a store, "" for none.
func (s *State) NodeWith(store uint64) string {
	if st, has := s.storeNumbered(store); has {
		return st.Node
	}
	return ""
}

func (s *State) storeNumbered(number uint64) (*Store, bool) {
	return find(&s.Stores, func(st *Store) bool { return st.Number == number })
}

// editReplicas offers every shard to change, and stores those for which it returns true. They
// get a new version, and a new epoch if change has set that to 0.
func (tx *Tx) editReplicas(change func(k *Keyspace, shard int, r *Replicas) bool) {
	for _, row := range collect(tx.Replicas.All()) {
		k, _ := tx.Keyspaces.Get(row.Keyspace)
		tx.editReplicaRow(row, func(n int, r *Replicas) bool { return change(k, row.First+n, r) })
	}
}

func (tx *Tx) editReplicaRow(row *ReplicaRow, change func(n int, r *Replicas) bool) {
	var next []Replicas
	var r Replicas // outside the loop, because change makes it escape to the heap
	for n := range row.Shards {
		r = row.Shards[n]
		if !change(n, &r) {
			continue
		}
		if next == nil {
			next = slices.Clone(row.Shards)
		}
		r.Version = tx.State.revision + 1
		if r.Epoch == 0 {
			r.Epoch = r.Version
		}
		if r.Alone == newEpoch {
			r.Alone = r.Epoch
		}
		if r.Anew == newEpoch {
			r.Anew = r.Epoch
		}
		next[n] = r
	}
	if next != nil {
		tx.edit(&tx.State.Replicas, row, func(r *ReplicaRow) { r.Shards = next })
	}
}

// ReplicaPlan says which nodes should have a shard.
type ReplicaPlan struct {
	Shard int `json:"shard"`
	// Version is that of the shard when the plan was made. The plan is dropped if the shard
	// has changed since.
	Version uint64   `json:"version"`
	Target  []string `json:"target"`
}

// PlanReplicas sets where shards should be. Their leaders do the rest. A shard that nobody has
// had yet is empty, so all its replicas are in sync at once.
type PlanReplicas struct {
	Term     uint64        `json:"term"`
	Keyspace string        `json:"keyspace"`
	Plans    []ReplicaPlan `json:"plans"`
}

// Name implements [Command].
func (PlanReplicas) Name() string { return "PlanReplicas" }

// Apply implements [Command]; its value is the number of shards that were planned.
func (c PlanReplicas) Apply(tx *Tx) (any, error) {
	if err := tx.fence("keyspace", c.Keyspace, c.Term); err != nil {
		return nil, err
	}
	planned := 0
	err := tx.eachReplicas(c.Keyspace, len(c.Plans), func(n int) int { return c.Plans[n].Shard }, func(k *Keyspace, n int, r *Replicas) bool {
		p := c.Plans[n]
		if r.Version != p.Version || len(p.Target) == 0 || slices.Equal(r.Target, p.Target) {
			return false
		}
		if r.Epoch == 0 {
			for _, node := range p.Target {
				if s, has := tx.StoreOn(node); has {
					r.InSync = append(r.InSync, s.Number)
				}
			}
			if len(r.InSync) == 0 {
				return false
			}
			r.Leader = r.InSync[0]
		}
		if r.Target = p.Target; k.InMemory {
			tx.beginAnew(r)
		}
		planned++
		return true
	})
	tx.growKeyspaces()
	return planned, err
}

// ReplicaChange changes who has a shard.
type ReplicaChange struct {
	Shard int `json:"shard"`
	// Version is that of the shard from which the change was computed. The change is dropped if
	// the shard has changed since.
	Version uint64 `json:"version"`
	// Add is a store that has all of the shard, and Seen the revision of the state by which
	// it has said so.
	Add  uint64 `json:"add,omitempty"`
	Seen uint64 `json:"seen,omitempty"`
	// Drop is a store that leaves the set of those in sync.
	Drop uint64 `json:"drop,omitempty"`
	// Lead is the store that leads from now on.
	Lead uint64 `json:"lead,omitempty"`
	// Alone makes Lead the only one in sync. What only others have is lost.
	Alone bool `json:"alone,omitempty"`
	// Anew has a shard in memory begin again, empty; it goes with Alone.
	Anew bool `json:"anew,omitempty"`
}

// ChangeReplicas changes who has shards. It comes from the store that leads them (By), or from
// the leader of the cluster (Term), which finds out that a node is dead. A change that names
// no store only gives the shard a new version, so that older changes are dropped.
type ChangeReplicas struct {
	Keyspace string          `json:"keyspace"`
	By       uint64          `json:"by,omitempty"`
	Term     uint64          `json:"term,omitempty"`
	Changes  []ReplicaChange `json:"changes"`
}

// Name implements [Command].
func (ChangeReplicas) Name() string { return "ChangeReplicas" }

// Apply implements [Command]; its value is the number of shards that have changed.
func (c ChangeReplicas) Apply(tx *Tx) (any, error) {
	if c.By == 0 {
		if err := tx.fence("keyspace", c.Keyspace, c.Term); err != nil {
			return nil, err
		}
	}
	changed := 0
	recovered := "" // the group whose durable keys may have lost writes
	err := tx.eachReplicas(c.Keyspace, len(c.Changes), func(n int) int { return c.Changes[n].Shard }, func(k *Keyspace, n int, r *Replicas) bool {
		if c.By != 0 && (r.Leader != c.By || c.Changes[n].Alone) || !tx.fits(k, r, c.Changes[n]) {
			return false
		}
		r.take(c.Changes[n])
		changed++
		if c.Changes[n].Alone && k.Staged == nil {
			recovered = k.Durable
		}
		return true
	})
	tx.renewDurableEpochs(recovered)
	tx.growKeyspaces()
	return changed, err
}

// fits reports whether a change may be made to a shard as it is now.
func (tx *Tx) fits(k *Keyspace, r *Replicas, c ReplicaChange) bool {
	leader := cmp.Or(c.Lead, r.Leader)
	switch {
	case r.Version != c.Version:
		return false
	case c.Add != 0:
		s, has := tx.storeNumbered(c.Add)
		return has && s.Node != "" && slices.Contains(r.Target, s.Node) && c.Seen >= s.Since && !slices.Contains(r.InSync, c.Add)
	case c.Drop != 0 && (c.Drop == leader || !slices.Contains(r.InSync, c.Drop) || len(r.InSync) <= k.MinInSync):
		return false
	case c.Lead != 0:
		return tx.NodeWith(c.Lead) != "" && (slices.Contains(r.InSync, c.Lead) || c.Alone && !tx.leads(r.Leader))
	}
	return true
}

// take makes a change that fits.
func (r *Replicas) take(c ReplicaChange) {
	if c.Add != 0 {
		r.InSync = append(slices.Clone(r.InSync), c.Add)
	}
	if c.Drop != 0 {
		r.InSync = slices.DeleteFunc(slices.Clone(r.InSync), func(s uint64) bool { return s == c.Drop })
	}
	if c.Lead != 0 {
		r.Leader, r.Epoch = c.Lead, 0
	}
	if c.Alone {
		r.InSync, r.Alone = []uint64{c.Lead}, newEpoch
	}
	if c.Anew {
		r.Anew = newEpoch
	}
}

// leads reports whether a store can lead: a node has it that is not down.
func (tx *Tx) leads(store uint64) bool {
	n, has := tx.Nodes.Get(tx.NodeWith(store))
	return has && n.State != NodeStateDown
}

// distrustReplicas takes all shards from their stores after the cluster was recovered: its log has
// lost its last entries, so the rows may be older than the data. The revisions of the lost entries
// do not come again.
func (tx *Tx) distrustReplicas() {
	if info, has := tx.Clusters.Get(clusterKey); has {
		tx.edit(&tx.State.Clusters, info, func(c *ClusterInfo) { c.Recovered = tx.State.revision })
	}
	tx.State.revision += lostRevisions
	tx.editReplicas(func(_ *Keyspace, _ int, r *Replicas) bool {
		r.Leader, r.InSync, r.Epoch = 0, nil, 0
		return true
	})
}

// MayBeLost reports whether a row that was made at a revision may be one of those that a recovery
// of the cluster has lost.
func (s *State) MayBeLost(revision uint64) bool {
	info, has := s.Clusters.Get(clusterKey)
	return has && info.Recovered != 0 && revision > info.Recovered && revision <= info.Recovered+lostRevisions
}

// newEpoch stands for the epoch that a change begins.
const newEpoch = math.MaxUint64

// lostRevisions is more than the changes that a recovery can have lost.
const lostRevisions = 1 << 20

// eachReplicas changes count shards of a keyspace; shard gives the number of the n-th.
func (tx *Tx) eachReplicas(keyspace string, count int, shard func(n int) int, change func(k *Keyspace, n int, r *Replicas) bool) error {
	k, err := tx.Keyspaces.Lookup(keyspace)
	if err != nil {
		return err
	}
	at := make(map[int]int, count)
	for n := range count {
		if s := shard(n); s < 0 || s >= k.Shards {
			return Errorf(NotFound, "shard", "", "%d does not exist; keyspace %s has 0 to %d", s, k.Name, k.Shards-1)
		}
		at[shard(n)] = n
	}
	for _, row := range collect(tx.Replicas.Prefix(keyspace + "/")) {
		tx.editReplicaRow(row, func(i int, r *Replicas) bool {
			n, named := at[row.First+i]
			return named && change(k, n, r)
		})
	}
	return nil
}

// unknown reports whether nobody knows who has the shard's data, as after a recovery of the cluster.
func (r *Replicas) unknown() bool { return r.Epoch != 0 && len(r.InSync) == 0 }

// NeedsStoreOf reports whether a shard has no other replica in the place of a node's: then the
// node must not be removed.
func (s *State) NeedsStoreOf(node string) (keyspace string, needed bool) {
	st, has := s.StoreOn(node)
	if !has {
		return "", false
	}
	n, has := s.Nodes.Get(node)
	ended := !has || n.State == NodeStateDown
	for _, row := range s.Replicas.All() {
		k, _ := s.Keyspaces.Get(row.Keyspace)
		if k.InMemory && ended { // nothing is left there
			continue
		}
		for _, r := range row.Shards {
			if k.Multi() && ended && len(r.InSync) > 1 { // nobody waits for it
				continue
			}
			if (slices.Contains(r.InSync, st.Number) && !s.IsSpareReplica(k, r, node)) || r.unknown() {
				return row.Keyspace, true
			}
		}
	}
	return "", false
}
