package fsm

import (
	"slices"
	"time"
)

// shardsInRow is how many shards are one row. The end of an instance touches many
// shards, and each row is a change that watchers get.
const shardsInRow = 64

// Shard is a part of a keyspace's keys, which one instance owns.
//
//	          ┌── its owner has ended ──┐
//	          ▼                         │
//	free ─PlanShards─► owned ─PlanShards─► releasing ─ReleaseShards, or the timeout─► owned by the next
//	  ▲                  │                     │
//	  └─────────────── ReleaseShards ──────────┘ (if the next one has ended meanwhile)
type Shard struct {
	// Epoch is that of the owner. Each owner gets a higher one than any before it, also
	// after a snapshot was restored or a lost quorum was recovered: it is the log time in
	// milliseconds, or one more than the last. Whoever stores data for the shard refuses
	// lower ones.
	Epoch uint64 `json:"e,omitempty"`
	// Owner is the instance that has the shard; "" for none.
	Owner string `json:"o,omitempty"`
	// Next is the instance that gets the shard when its owner has released it.
	Next string `json:"n,omitempty"`
	// Asked is when the owner was first asked to release it, in milliseconds of Unix time.
	Asked int64 `json:"a,omitempty"`
	// Renumbered is the generation in which the shard last got another number, if that was in this epoch.
	Renumbered uint64 `json:"r,omitempty"`
	// Pin is the instance that a user has chosen as the owner. It counts only while that instance is active.
	Pin string `json:"p,omitempty"`
	// Rescues counts the recent moves away from owners that could not serve. Each gives the next owner more time to load.
	Rescues int `json:"u,omitempty"`
}

// ShardRow is a run of a keyspace's shards.
type ShardRow struct {
	Keyspace string  `json:"keyspace"`
	First    int     `json:"first"`
	Shards   []Shard `json:"shards"`
	// Owners is the keyspace's group, once a shard of the row has had a pin. The events of pins are derived from the row alone.
	Owners   string `json:"owners,omitempty"`
	Revision uint64 `json:"revision"`
}

var shardTable = tableSpec[ShardRow]{
	Name: TableShards, Noun: "shard",
	Key: func(r *ShardRow) string { return shardRowKey(r.Keyspace, r.First) },
}

func (r *ShardRow) revision() *uint64 { return &r.Revision }

// ShardsOf returns the shards of a keyspace by their numbers.
func (s *State) ShardsOf(keyspace string) []Shard {
	var list []Shard
	for _, row := range s.Shards.Prefix(keyspace + "/") {
		list = append(list, row.Shards...)
	}
	return list
}

// ShardAt returns one shard of a keyspace with owners.
func (s *State) ShardAt(keyspace string, shard int) (Shard, bool) {
	row, has := s.Shards.Get(shardRowKey(keyspace, shard))
	if !has || shard-row.First >= len(row.Shards) {
		return Shard{}, false
	}
	return row.Shards[shard-row.First], true
}

// OwnsShards reports whether an instance can own shards of a group's keyspaces: one that
// has not ended.
func (s *State) OwnsShards(group, instance string) bool {
	i, ok := s.Instances.Get(instance)
	return ok && i.Group == group && !i.State.Terminal()
}

// ShardPlan says which instance a shard is to have.
type ShardPlan struct {
	Shard int `json:"shard"`
	// Epoch is that of the shard when the plan was made. The plan is dropped if the shard has
	// got another owner since.
	Epoch uint64 `json:"epoch"`
	To    string `json:"to"`
	// Revoke takes the shard from its owner at once, so whatever the owner has not saved is lost. It is used from
	// [LevelStateful] on.
	Revoke bool `json:"revoke,omitempty"`
	// OwnerRevision, unless it is 0, drops the plan if the row of the shard's owner has changed since that revision. It is
	// used from [LevelStateful] on.
	OwnerRevision uint64 `json:"ownerRevision,omitempty"`
	// Asked, unless it is 0, drops the plan if [Shard.Asked] differs: the shard may have been in use again since. It is used
	// from [LevelStateful] on.
	Asked int64 `json:"asked,omitempty"`
	// Rescues becomes [Shard.Rescues]. It is used from [LevelStateful] on.
	Rescues int `json:"rescues,omitempty"`
}

// PlanShards gives shards to instances. One without a living owner gets it at once. Any
// other is moved when its owner has released it, or has had the release timeout to do so:
// the same plan again, after that time, takes it. Only [ShardPlan.Revoke] takes it sooner.
type PlanShards struct {
	Term     uint64      `json:"term"`
	Keyspace string      `json:"keyspace"`
	Plans    []ShardPlan `json:"plans"`
	// Generation is that of the layout for which the plans were made. They are dropped in any other.
	Generation uint64 `json:"generation,omitempty"`
}

// Name implements [Command].
func (PlanShards) Name() string { return "PlanShards" }

// Apply implements [Command]; its value is the number of shards that got an owner.
func (c PlanShards) Apply(tx *Tx) (any, error) {
	k, err := tx.Keyspaces.Lookup(c.Keyspace)
	if err != nil {
		return nil, err
	}
	if err := tx.fence("keyspace", k.Name, c.Term); err != nil {
		return nil, err
	}
	if c.Generation != k.Generation {
		return 0, nil
	}
	given := 0
	err = tx.editShards(k, len(c.Plans), func(n int) int { return c.Plans[n].Shard }, func(n int, s *Shard) {
		to := c.Plans[n].To
		if s.Epoch != c.Plans[n].Epoch || !tx.OwnsShards(k.Owners, to) || k.IsReshardSource(c.Plans[n].Shard) {
			return
		}
		if owner, exists := tx.Instances.Get(s.Owner); exists && c.Plans[n].OwnerRevision != 0 && owner.Revision != c.Plans[n].OwnerRevision {
			return
		}
		if c.Plans[n].Asked != 0 && s.Asked != c.Plans[n].Asked {
			return
		}

		s.Rescues = c.Plans[n].Rescues
		switch lives := tx.OwnsShards(k.Owners, s.Owner); {
		case to == s.Owner:
			s.Next, s.Asked = "", 0
		case !lives, c.Plans[n].Revoke, s.Next == to && tx.Meta.Time.Sub(time.UnixMilli(s.Asked)) >= k.ReleaseTimeout.Std():
			tx.give(s, to)
			given++
		default:
			if s.Next = to; s.Asked == 0 {
				s.Asked = tx.Meta.Time.UnixMilli()
			}
		}
	})
	return given, err
}

// give appoints the owner of a shard, "" for none.
func (tx *Tx) give(s *Shard, to string) {
	*s = Shard{Owner: to, Epoch: max(s.Epoch+1, uint64(tx.Meta.Time.UnixMilli())), Pin: tx.activePin(*s), Rescues: s.Rescues}
}

// ReleasedShard is a shard that its owner releases.
type ReleasedShard struct {
	// Shard is the number of the shard.
	Shard int `json:"shard"`
	// Epoch is the epoch in which the owner held the shard.
	Epoch uint64 `json:"epoch"`
	// Generation is that of the keyspace in which the shard had this number. The release is ignored if a later reshard
	// has given the number to another shard.
	Generation uint64 `json:"generation,omitempty"`
}

// ReleaseShards gives up shards. Those that have a newer epoch are left alone, so that it
// may be repeated.
type ReleaseShards struct {
	Keyspace string `json:"keyspace"`
	// Owner is the instance that gives them up; "" when a user does it in its place.
	Owner  string          `json:"owner,omitempty"`
	Shards []ReleasedShard `json:"shards"`
}

// Name implements [Command].
func (ReleaseShards) Name() string { return "ReleaseShards" }

// Apply implements [Command]; its value is the number of shards that were given up.
func (c ReleaseShards) Apply(tx *Tx) (any, error) {
	k, err := tx.Keyspaces.Lookup(c.Keyspace)
	if err != nil {
		return nil, err
	}
	isGone := func(r ReleasedShard) bool { return r.Generation < k.Generation && r.Shard >= k.Shards }
	list := slices.DeleteFunc(slices.Clone(c.Shards), isGone)

	released := 0
	err = tx.editShards(k, len(list), func(n int) int { return list[n].Shard }, func(n int, s *Shard) {
		isSameShard := s.Epoch == list[n].Epoch && s.Renumbered <= list[n].Generation
		if !isSameShard || s.Owner == "" || c.Owner != "" && s.Owner != c.Owner {
			return
		}
		next := s.Next
		if !tx.OwnsShards(k.Owners, next) {
			next = ""
		}
		tx.give(s, next)
		released++
	})
	return released, err
}

func (k *Keyspace) checkShardNumber(n int) error {
	if n < 0 || n >= k.Shards {
		return Errorf(NotFound, "shard", "", "%d does not exist; keyspace %s has 0 to %d", n, k.Name, k.Shards-1)
	}
	return nil
}

// editShards changes count shards of a keyspace; shard gives the number of the n-th. Rows
// that stay as they were are not written.
func (tx *Tx) editShards(k *Keyspace, count int, shard func(n int) int, change func(n int, s *Shard)) error {
	byRow := map[int][]int{}
	for n := range count {
		if err := k.checkShardNumber(shard(n)); err != nil {
			return err
		}
		first := shard(n) / shardsInRow * shardsInRow
		byRow[first] = append(byRow[first], n)
	}
	for first := 0; first < k.Shards; first += shardsInRow {
		list := byRow[first]
		if len(list) == 0 {
			continue
		}
		row, err := tx.Shards.Lookup(shardRowKey(k.Name, first))
		if err != nil {
			return err
		}
		next := slices.Clone(row.Shards)
		for _, n := range list {
			change(n, &next[shard(n)-first])
		}
		if !slices.Equal(next, row.Shards) {
			tx.edit(&tx.State.Shards, row, func(r *ShardRow) {
				r.Shards = next
				if slices.ContainsFunc(next, func(s Shard) bool { return s.Pin != "" }) {
					r.Owners = k.Owners
				}
			})
		}
	}
	return nil
}

// freeShards takes all shards from their owners, after a snapshot has replaced the rows of
// another state: newer owners than those in it may have written since.
func (tx *Tx) freeShards(before *State) {
	newest := uint64(0)
	for _, row := range before.Shards.All() {
		for _, s := range row.Shards {
			newest = max(newest, s.Epoch)
		}
	}
	for _, row := range collect(tx.Shards.All()) {
		tx.edit(&tx.State.Shards, row, func(r *ShardRow) {
			r.Owners = ""
			r.Shards = slices.Clone(r.Shards)
			for n := range r.Shards {
				r.Shards[n].Epoch = max(r.Shards[n].Epoch, newest)
				r.Shards[n].Pin = ""
				tx.give(&r.Shards[n], "")
			}
		})
	}
}
