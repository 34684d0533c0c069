package fsm

import (
	"encoding/json"
	"iter"
	"slices"

	"github.com/zeebo/xxh3"
)

// What the state of a shard is called.
const (
	// ShardOwned has an owner, which serves it.
	ShardOwned = "owned"
	// ShardReleasing has an owner that is to release it.
	ShardReleasing = "releasing"
	// ShardUnowned has no living owner.
	ShardUnowned = "unowned"

	// ShardSettled is on the nodes where it should be.
	ShardSettled = "settled"
	// ShardMoving is on enough nodes, but not on the right ones yet.
	ShardMoving = "moving"
	// ShardShort is on too few nodes.
	ShardShort = "short"
	// ShardLeaderless is on no node that can serve it now.
	ShardLeaderless = "leaderless"
)

// ShardView describes a shard and its placement.
type ShardView struct {
	// Keyspace is the name of the keyspace.
	Keyspace string `json:"keyspace"`
	// Shard is the number of the shard.
	Shard int `json:"shard"`
	// Name is the shard's name in the keyspace's shardNames, if it has one.
	Name string `json:"name,omitempty"`
	// Epoch is the owner's fencing token, which increases with each new owner. A store behind the owners must reject
	// writes with a lower epoch.
	Epoch uint64 `json:"epoch"`
	// State is owned, releasing (the owner must release the shard) or unowned. If the nodes store the data, it is
	// settled, moving, short (under-replicated) or leaderless.
	State string `json:"state"`
	// Owner is the instance that owns the shard.
	Owner string `json:"owner,omitempty"`
	// Address is the owner's host:port; empty for an owner with turns.
	Address string `json:"address,omitempty"`
	// Node is where the owner runs, or the node that leads the shard.
	Node string `json:"node,omitempty"`
	// InSync are the nodes that have every acknowledged write, and Target the nodes that should hold the shard, leader
	// first.
	InSync []string `json:"inSync,omitempty"`
	Target []string `json:"target,omitempty"`
	// Next is the instance that gets the shard when it is released; there is none if a reshard replaces the shard.
	Next string `json:"next,omitempty"`
	// Pin is the instance that the shard is pinned to. It differs from Owner until the shard has been handed over.
	Pin string `json:"pin,omitempty"`
	// FirstSlot and LastSlot delimit the shard's hash slots, unless the keyspace is partitioned by range.
	FirstSlot *int `json:"firstSlot,omitempty"`
	LastSlot  *int `json:"lastSlot,omitempty"`
	// From is the inclusive start and To the exclusive end of a range shard's keys; each is omitted if unbounded.
	From string `json:"from,omitempty"`
	To   string `json:"to,omitempty"`
}

// ViewShard returns a shard of a keyspace as users see it.
func (s *State) ViewShard(k *Keyspace, n int, shard Shard) ShardView {
	v := ShardView{Keyspace: k.Name, Shard: n, Name: k.ShardName(n), Epoch: shard.Epoch, State: ShardUnowned, Next: shard.Next, Pin: s.activePin(shard)}
	if i, ok := s.Instances.Get(shard.Owner); ok && !i.State.Terminal() {
		v.State, v.Owner, v.Address, v.Node = ShardOwned, i.ID, s.DirectAddress(i), i.Node
		if shard.Next != "" || k.IsReshardSource(n) {
			v.State = ShardReleasing
		}
	}
	if k.Strategy != ByRange {
		first, last := SlotsOfShard(n, k.Shards)
		v.FirstSlot, v.LastSlot = &first, &last
		return v
	}
	if n > 0 {
		v.From = k.Splits[n-1]
	}
	if n < len(k.Splits) {
		v.To = k.Splits[n]
	}
	return v
}

// InstanceShards are the shards that an instance owns.
type InstanceShards struct {
	Instance string `json:"instance"`
	// Keyspaces are the keyspaces whose shards the instance can own.
	Keyspaces []*Keyspace `json:"keyspaces"`
	// Shards are the owned shards, sorted by keyspace and number.
	Shards []ShardView `json:"shards"`
	// Revision changes whenever the list changes.
	Revision uint64 `json:"revision"`

	of [3]uint64 // what it was made of
}

func (i *InstanceShards) revision() *uint64 { return &i.Revision }

// ShardsOfInstance returns what an instance owns. last is an earlier answer or nil; it is
// returned again if nothing has changed since.
func (s *State) ShardsOfInstance(id string, last *InstanceShards) (*InstanceShards, error) {
	i, err := s.Instances.Lookup(id)
	if err != nil {
		return nil, err
	}
	of := [3]uint64{s.Keyspaces.Digest(), s.Shards.Digest(), i.Revision}
	if last != nil && last.of == of {
		return last, nil
	}
	out := &InstanceShards{of: of, Instance: i.ID, Keyspaces: []*Keyspace{}, Shards: []ShardView{}}
	for _, name := range s.keyspacesOf(i.Group) {
		k, _ := s.Keyspaces.Get(name)
		out.Keyspaces = append(out.Keyspaces, k)
		for n, shard := range s.ShardsOf(name) {
			if shard.Owner == i.ID {
				out.Shards = append(out.Shards, s.ViewShard(k, n, shard))
			}
		}
	}
	raw, err := json.Marshal(out)
	if err != nil {
		return nil, err
	}
	out.Revision = xxh3.Hash(raw)>>12 | 1 // other languages read numbers of 53 bits, and 0 is none
	return out, nil
}

// viewReplicas adds what the row of a shard says that the nodes keep.
func (s *State) viewReplicas(k *Keyspace, v *ShardView, r Replicas) {
	v.Epoch, v.State, v.Target = r.Epoch, ShardSettled, r.Target
	missing := false
	for _, node := range r.Target {
		st, has := s.StoreOn(node)
		missing = missing || !has || !slices.Contains(r.InSync, st.Number)
	}
	up, serving := 0, 0
	for _, number := range r.InSync {
		if n, has := s.Nodes.Get(s.NodeWith(number)); has {
			v.InSync = append(v.InSync, n.Name)
			if !n.servesShards() {
				continue
			}
			serving++
			if _, unreliable := n.ReplicaObstacle(k); !unreliable {
				up++
			}
		}
	}
	n, lives := s.Nodes.Get(s.NodeWith(r.Leader))
	lives = lives && n.State != NodeStateDown
	if lives {
		v.Node = n.Name
	}
	lives = (lives && n.servesShards()) || (k.Multi() && serving > 0) // who leads only looks after the row
	switch {
	case !lives:
		v.State = ShardLeaderless
	case up < k.Replicas:
		v.State = ShardShort
	case missing || len(r.InSync) > len(r.Target) || v.Node != r.Target[0] && !k.Multi():
		v.State = ShardMoving
	}
}

// ViewShards yields the shards of a keyspace as users see them.
func (s *State) ViewShards(k *Keyspace) iter.Seq2[int, *ShardView] {
	return func(yield func(int, *ShardView) bool) {
		for n := range k.Shards {
			if !yield(n, s.ViewShardAt(k, n)) {
				return
			}
		}
	}
}

// LookupShard is [State.ViewShardAt] for a number that the keyspace may not have.
func (s *State) LookupShard(k *Keyspace, n int) (*ShardView, error) {
	if err := k.checkShardNumber(n); err != nil {
		return nil, err
	}
	return s.ViewShardAt(k, n), nil
}

// ViewShardAt returns one shard of a keyspace as users see it.
func (s *State) ViewShardAt(k *Keyspace, n int) *ShardView {
	if row, has := s.Shards.Get(shardRowKey(k.Name, n)); has {
		v := s.ViewShard(k, n, row.Shards[n-row.First])
		return &v
	}
	v := s.ViewShard(k, n, Shard{})
	r, _ := s.ReplicasAt(k.Name, n)
	s.viewReplicas(k, &v, r)
	return &v
}
