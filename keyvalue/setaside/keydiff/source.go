package keydiff

import (
	"context"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding"
	"github.com/pacelinehq/paceline/sharding/aside"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// source is a copy, with what its origin proves about the keyspace as it is now.
type source struct {
	Copy
	// origin is zero for a file of 0.6.0.
	origin aside.Origin
	// isSameKeyspace is false if the keyspace was created again or restored since, or if that is not known.
	isSameKeyspace bool
	// isSameLayout says that no reshard has moved the copy's keys since. A move keeps no deletion.
	isSameLayout bool
	// The copy had all keys of count live shards, from the first one on.
	first, count int
}

func newSource(c Copy, k *fsm.Keyspace) *source {
	s := &source{Copy: c}
	if c.Origin == nil {
		return s
	}

	s.origin = *c.Origin
	s.isSameKeyspace = s.origin.KeyspaceID == k.ID && s.origin.Created.Equal(k.CreatedAt)
	if !s.isSameKeyspace {
		return s
	}

	id := replica.IDAt(k.ID, s.origin.Place)
	if shard, isCurrent := id.NumberIn(k); isCurrent {
		s.isSameLayout = true
		s.first, s.count = shard, 1
	} else if id.Generation == k.Generation && id.Division != k.Division() {
		s.isSameLayout = true
		s.first, s.count = id.In(k)
	}
	return s
}

// covers reports whether the copy had all keys of a live shard.
func (s *source) covers(shard int) bool { return s.first <= shard && shard < s.first+s.count }

// survey returns the live shards that the copy must be compared with. If its file has lost values, a key that it lacks no longer
// counts as deleted.
func (s *source) survey(ctx context.Context, k *fsm.Keyspace) (map[int]bool, error) {
	shards := map[int]bool{}
	for n := range s.count {
		if s.first+n < k.Shards {
			shards[s.first+n] = true
		}
	}

	values := 0
	err := s.Read(ctx, func(e *replica.Entry) error {
		if !e.Deleted {
			values++
		}

		shard, err := sharding.ShardOf(k, e.Key)
		shards[shard] = true
		return err
	})

	if values < s.Values {
		s.origin.Forgotten = 0
	}
	return shards, err
}

// isShared reports whether a number of the copy stands for the same entry in the live keyspace.
func (s *source) isShared(n replica.Number) bool {
	return s.isSameKeyspace && uint64(n) < s.origin.SharedBelow
}

// isComparable reports whether a lower number of this copy means an older version than a higher one of another copy.
func (s *source) isComparable(n replica.Number, other *source) bool {
	a, b := s.origin, other.origin
	if a.KeyspaceID != b.KeyspaceID || !a.Created.Equal(b.Created) {
		return false
	}

	// Only a copy of the lost history knows where the two have parted.
	isShared := func(o aside.Origin) bool { return o.History == aside.LostHistory && uint64(n) < o.SharedBelow }
	return a.History == b.History || isShared(a) || isShared(b)
}
