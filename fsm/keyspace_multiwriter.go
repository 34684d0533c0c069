package fsm

import "time"

// Which replicas of a shard take writes.
const (
	// Primary has one of them take the writes.
	Primary = "primary"
	// Multi has all of them take writes. Where two writes of a key meet, the later one wins.
	Multi = "multi"
)

// maxAway is how long the others keep what a node needs to bring its writes back, if it has lost its place.
const maxAway = time.Hour

// Multi reports whether every replica takes writes.
func (k *Keyspace) Multi() bool { return k.Replication == Multi }

// GivenUp reports whether nobody waits any more for writes that only a store has: no node has the store, or its node has been
// down for an hour.
func (s *State) GivenUp(store *Store, now time.Time) bool {
	n, has := s.Nodes.Get(store.Node)
	return !has || n.State == NodeStateDown && now.Sub(n.Since) > maxAway
}
