package store

import (
	"sync/atomic"

	"github.com/pacelinehq/paceline/sharding/replica"
)

// writeOrderSlots bounds the memory of a [writeOrder]. Shards that share a slot only raise each other's numbers.
const writeOrderSlots = 4096

// writeOrder keeps the writes that one node accepts for a multi keyspace in order.
//
// Successive writes may be served by different replicas, whose clocks differ and which may not have
// heard of each other's writes yet. So the node remembers the highest number that was acknowledged
// for each shard, and the replica that serves its next write picks a higher one.
type writeOrder struct {
	highest [writeOrderSlots]atomic.Uint64
}

func (o *writeOrder) slot(r *request) *atomic.Uint64 {
	const stride = 1021 // a prime, so that keyspaces begin at different slots
	return &o.highest[(r.keyspace*stride+uint64(r.shards[0]))%writeOrderSlots]
}

// floor returns the number that a write has to exceed.
func (o *writeOrder) floor(r *request) replica.Number {
	return replica.Number(o.slot(r).Load())
}

// record notes the numbers of the writes that were acknowledged.
func (o *writeOrder) record(list []*request, out []reply) {
	for i, r := range list {
		if r.reads() || out[i].err != nil || len(out[i].entries) == 0 {
			continue
		}

		slot, number := o.slot(r), uint64(out[i].entries[0].Number)
		old := slot.Load()
		for old < number && !slot.CompareAndSwap(old, number) {
			old = slot.Load()
		}
	}
}
