package store

import (
	"cmp"
	"slices"
)

// maxReplacedBytes is about how much of a node's data one leader replaces by full copies at a time.
const maxReplacedBytes = 8 << 20

// deferReplacements returns the shards to send now, and queues the others again. A node keeps its old table until the full
// copy of a shard is complete, so with all shards at once it would need twice its memory. The same shards come first in each
// call, until they are done.
func (l *link) deferReplacements(list []*shard, store uint64) (now []*shard) {
	var replacing []*shard
	sizes := map[*shard]int{}
	for _, s := range list {
		s.mu.Lock()
		if s.Replaces(store) {
			replacing = append(replacing, s)
			sizes[s] = s.Bytes()
		} else {
			now = append(now, s)
		}
		s.mu.Unlock()
	}

	slices.SortFunc(replacing, func(a, b *shard) int {
		return cmp.Or(cmp.Compare(a.id.Keyspace, b.id.Keyspace), cmp.Compare(a.id.Shard, b.id.Shard))
	})

	bytes := 0
	for n, s := range replacing {
		bytes += sizes[s]
		if n > 0 && bytes > maxReplacedBytes {
			l.add(replacing[n:]...)
			break
		}
		now = append(now, s)
	}
	return now
}
