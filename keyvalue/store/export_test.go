package store

import (
	"context"

	"github.com/pacelinehq/paceline/sharding/replica"
)

// Addressed is a waiting request, with the node that seemed to lead its shard.
type Addressed struct {
	Shard replica.ID
	Node  string
}

// PlacesByNode returns the places of the requests that each node gets.
func PlacesByNode(requests []Addressed) map[string][]int {
	var list []*request
	var out []reply
	for _, r := range requests {
		list = append(list, &request{id: r.Shard, node: r.Node})
		out = append(out, reply{err: errWaits})
	}
	return placesByNode(list, out)
}

// JudgedShards returns the numbers of the shards for which the store would judge a dropped replica's sample.
func (s *Store) JudgedShards(ctx context.Context) (judged []int) {
	var ids []replica.ID
	s.engine.Load().each(func(r *shard) { ids = append(ids, r.id) })

	for _, id := range ids {
		verdicts, err := s.lacks(ctx, []sample{{Keyspace: id.Keyspace, Place: id.Place()}})
		if err == nil && verdicts[0] != doesNotLead {
			judged = append(judged, id.Shard)
		}
	}
	return judged
}

// CopiesFit reports whether the store, if its disk were full, would take copies with so many free bytes.
func (s *Store) CopiesFit(ctx context.Context, free int64) bool {
	return s.engine.Load().space.copiesFit(ctx, free)
}

// Uncommitted returns how many of the store's replicas have entries that they do not know to be committed.
func (s *Store) Uncommitted() (replicas int) {
	s.engine.Load().each(func(s *shard) {
		if s.Pending() > 0 {
			replicas++
		}
	})
	return replicas
}
