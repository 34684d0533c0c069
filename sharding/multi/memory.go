package multi

import (
	"slices"

	"github.com/pacelinehq/paceline/sharding/keytree"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// EntryOverhead is what an entry costs in memory beside its key and value. A packed one costs less, but a copy that joins
// holds whole shards unpacked until their last pieces have come.
const EntryOverhead = 96

// Size returns what the copy takes in memory.
func (c *Copy) Size() replica.Size {
	size := replica.Size{Values: c.values, Expiring: c.expiring, Bytes: c.bytes, TombstoneBytes: c.tombstoneBytes, HistoryBytes: c.recentBytes}
	if c.walk.from != 0 {
		size.IncomingBytes = c.nextBytes
	}
	return size
}

func sizeOf(list []*Entry) (bytes int) {
	for _, e := range list {
		bytes += size(e)
	}
	return bytes
}

// forgetDead drops the tombstones and expired values up to a horizon. It returns how many, and the highest number of those above.
func (c *content) forgetDead(horizon replica.Number, now int64) (forgotten int, waits replica.Number) {
	var gone []*Entry
	visit := func(r keytree.Ref) bool {
		switch number := replica.Number(r.Number()); {
		case r.IsLive(now):
			return false
		case number <= horizon:
			gone = append(gone, unpack(r))
		default:
			waits = max(waits, number)
		}
		return true
	}
	c.keys.AscendDeadlines(keytree.Tombstones, visit)
	c.keys.AscendDeadlines(keytree.Expiring, visit)

	for _, e := range gone {
		c.forget(e)
	}
	return len(gone), waits
}

// DropHistory frees the recent writes that are kept for copies that lag. These then get them by a walk over all keys.
func (c *Copy) DropHistory() { c.forgetOrder() }

// trimDelivered frees the recent writes that all other members have.
func (c *Copy) trimDelivered() {
	if len(c.recent) == 0 {
		return
	}

	others := c.Others()
	delivered := slices.Clone(c.have)
	for i := range delivered {
		for _, store := range others {
			delivered[i].clock = min(delivered[i].clock, c.told[store].have.of(delivered[i].Origin))
		}
	}

	var kept []*Entry
	for _, e := range c.recent {
		if e.Number > delivered.of(e.Origin) {
			kept = append(kept, e)
		}
	}

	c.recent = kept
	c.recentBytes = sizeOf(kept)
	c.since = c.since.with(delivered)
}
