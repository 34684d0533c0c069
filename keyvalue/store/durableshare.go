package store

import "math"

// leastReceiptShare is the fraction of a capacity that one key's receipts may always take. So a full store still refuses
// ordinary keys for being full, and accepts their deletions.
const leastReceiptShare = 64

// ReceiptLimit implements [entries.Shard]. A measurement would count overdue receipts, so the limit holds only once
// [receiptKeeper] has deleted them. It does so as soon as the shard has a limit.
func (t durableTx) ReceiptLimit() int {
	if t.shard.memorySize().OverdueBytes > 0 {
		return 0
	}
	return t.engine.receiptLimit(t.shard)
}

// receiptLimit returns how much a key's current receipts may take: as much as is still free, of the quota and of each replica's
// memory and disk. So one key gets at most half of what the others leave. It is 0 while no key of the shard can have that many.
func (e *engine) receiptLimit(s *shard) int {
	limit := int64(math.MaxInt64)
	tighten := func(capacity, used int64) {
		if capacity > 0 {
			limit = min(limit, max(capacity-used, capacity/leastReceiptShare))
		}
	}

	if s.keyspace.QuotaMiB > 0 {
		used, _ := s.keyspaceTotal()
		tighten(s.keyspace.Quota(), used)
	}
	for _, stores := range [...][]uint64{s.Row().InSync, s.Targets()} { // its receivers, without an allocation
		for _, store := range stores {
			r := e.estimate(store)
			tighten(r.Limit, r.Bytes-r.Evictable)
			if disk := e.diskOf(store); disk.Limit > diskHeadroom { // a smaller disk is full before any key has its share
				tighten(disk.Limit, disk.Bytes)
			}
		}
	}

	if size := s.memorySize(); int64(size.ExpiringBytes-size.OverdueBytes) < limit {
		return 0
	}
	return int(limit)
}

// IsFull implements [entries.Shard].
func (t durableTx) IsFull() bool {
	fullDisk, isEnoughLeft := t.engine.space.fullReplica(t.shard)
	return (fullDisk != 0 && !isEnoughLeft) || t.engine.refusal(t.shard, growth{values: 1, total: 1}) != nil
}
