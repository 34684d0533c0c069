package store

import (
	"cmp"
	"slices"
)

// replacedPercent is about how much of a node's memory limit one leader replaces by copies at a time.
const replacedPercent = 5

// replacementBudget returns that in bytes; 0 for no bound. A store that has not reported is taken to be like this one.
func (e *engine) replacementBudget(store uint64) int64 {
	return cmp.Or(e.estimate(store).Limit, e.memory.limit) * replacedPercent / 100
}

// deferReplacements returns the shards to send now, and queues the others again. A node keeps its old table until the
// copy of a shard is complete, so with all shards at once it would need twice its memory. The same shards come first in each
// call, until they are done. The list keeps its order, which is that of the turns in [link.fillWindow].
func (l *link) deferReplacements(list []*shard, store uint64, budget int64) []*shard {
	if budget == 0 {
		return list
	}

	var replacing []*shard
	sizes := map[*shard]int{}
	for _, s := range list {
		s.mu.Lock()
		if s.Replaces(store) {
			replacing = append(replacing, s)
			sizes[s] = s.Bytes()
		}
		s.mu.Unlock()
	}

	slices.SortFunc(replacing, func(a, b *shard) int {
		return cmp.Or(cmp.Compare(a.id.Keyspace, b.id.Keyspace), cmp.Compare(a.id.Shard, b.id.Shard))
	})

	bytes := 0
	deferred := map[*shard]bool{}
	for n, s := range replacing {
		bytes += sizes[s]
		if n > 0 && int64(bytes) > budget {
			deferred[s] = true
		}
	}
	if len(deferred) == 0 {
		return list
	}

	l.add(replacing[len(replacing)-len(deferred):]...)
	return slices.DeleteFunc(list, func(s *shard) bool { return deferred[s] })
}
