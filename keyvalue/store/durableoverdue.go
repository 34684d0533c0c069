package store

import (
	"maps"
	"slices"
)

// Overdue receipts count against no limit, so this file bounds them (ADR 144). Each store reports a cutoff for each keyspace:
// the expiry before which they must go for the rest to fit there. A shard's leader deletes up to the highest cutoff of its
// replicas. A cutoff is a time, so the oldest receipts go first across all shards, and an old report deletes nothing twice.

// overduePercent is the share of a capacity that overdue receipts may take. It stays below a tenth, because receipts become
// overdue in steps, and are trimmed about a second later.
const overduePercent = 9

// allowance returns how many bytes of a capacity overdue receipts may take beside the used ones. They are gone at evictPercent.
func allowance(capacity, used int64) int64 {
	return max(0, min(capacity*overduePercent/100, capacity*evictPercent/100-used))
}

// trimBefore returns the expiry before which the leader of a shard deletes overdue receipts early. It never covers a current one.
func (e *engine) trimBefore(s *shard) int64 {
	mark := s.Items().OverdueBefore()
	if s.memorySize().OverdueBytes == 0 {
		return 0
	}
	if e.receiptLimit(s) != 0 { // a key's share can only be measured without them
		return mark
	}

	cutoff := s.account.keyspace.cutoff.Load()
	peers := e.memory.peers.Load()
	for _, store := range s.receivers() {
		cutoff = max(cutoff, peers.byStore[store].Keyspaces[s.id.Keyspace].Cutoff)
	}
	return min(cutoff, mark)
}

// overdueSet is the overdue receipts that share a capacity.
type overdueSet struct {
	// shards are those that have any.
	shards []*shard
	// packed is their bytes as quotas and disks count them, and resident is their memory.
	packed, resident int64
}

func (o *overdueSet) add(s *shard) {
	if packed := s.memorySize().OverdueBytes; packed > 0 {
		o.shards = append(o.shards, s)
		o.packed += int64(packed)
		o.resident += int64(s.countedSize().OverdueBytes)
	}
}

// overdueKeyspace is the part of one keyspace that a store has.
type overdueKeyspace struct {
	overdueSet
	// allowed is how much of the quota the overdue receipts in these replicas may take.
	allowed  int64
	hasQuota bool
}

// cutoffs returns this store's cutoffs by keyspace, given the shards whose receipts age here.
func (e *engine) cutoffs(shards []*shard) map[uint64]int64 {
	var all overdueSet
	keyspaces := map[uint64]*overdueKeyspace{}
	for _, s := range shards {
		s.mu.Lock()
		k := keyspaces[s.id.Keyspace]
		if k == nil {
			k = &overdueKeyspace{hasQuota: s.keyspace.QuotaMiB > 0}
			keyspaces[s.id.Keyspace] = k
		}
		if k.hasQuota {
			used, _ := s.keyspaceTotal()
			k.allowed += allowance(s.keyspace.Quota(), used) / int64(s.keyspace.Shards)
		}
		k.add(s)
		all.add(s)
		s.mu.Unlock()
	}

	ofStore := max(e.memoryCutoff(all), e.diskCutoff(all))
	cutoffs := map[uint64]int64{}
	for id, k := range keyspaces {
		cutoffs[id] = ofStore
		if k.hasQuota {
			cutoffs[id] = max(ofStore, k.cutoff(k.packed-k.allowed, packedBytes))
		}
	}
	return cutoffs
}

func (e *engine) memoryCutoff(all overdueSet) int64 {
	own := e.memory.totals()
	if own.Limit == 0 {
		return 0
	}
	return all.cutoff(all.resident-allowance(own.Limit, own.Bytes-own.Tombstones-own.Evictable), residentBytes)
}

func (e *engine) diskCutoff(all overdueSet) int64 {
	disk := e.diskOf(e.number)
	switch {
	case e.space.full.Load():
		return all.cutoff(all.packed, packedBytes)
	case disk.Limit == 0:
		return 0
	}
	return all.cutoff(all.packed-allowance(disk.Limit, disk.Bytes), packedBytes)
}

func packedBytes(packed, _ int) int64 { return int64(packed) }

func residentBytes(_, resident int) int64 { return int64(resident) }

// cutoff returns the lowest expiry before which the set's receipts take an excess of bytes; 0 if there is no excess.
func (o *overdueSet) cutoff(excess int64, sizeOf func(packed, resident int) int64) (expiry int64) {
	if excess <= 0 {
		return 0
	}

	steps := map[int64]int64{}
	for _, s := range o.shards {
		var sum int64
		s.mu.Lock()
		s.Items().ScanOverdue(func(end int64, packed, resident int) bool {
			bytes := sizeOf(packed, resident)
			steps[end] += bytes
			sum += bytes
			return sum < excess
		})
		s.mu.Unlock()
	}

	for _, expiry = range slices.Sorted(maps.Keys(steps)) {
		excess -= steps[expiry]
		if excess <= 0 {
			break
		}
	}
	return expiry
}

// setCutoffs replaces the cutoffs of all keyspaces.
func (m *memory) setCutoffs(cutoffs map[uint64]int64) {
	m.mu.Lock()
	defer m.mu.Unlock()

	for id, k := range m.keyspaces {
		k.cutoff.Store(cutoffs[id])
	}
}
