package store

import (
	"slices"
)

// exchange says whether a transaction stores no more than it frees, although part of that is deleted later or in another
// shard. A full store accepts it, or messages that are answered and timers that renew themselves would keep it full.
type exchange uint8

const (
	noExchange exchange = iota
	evenExchange
	multiplyingExchange // leaves more work than it consumes
)

// Exchanges can form a loop, so each resource has a second limit at which they stop.
const (
	// multiplyingPercent is the share of a node's limit or a quota from which an exchange may not multiply messages.
	multiplyingPercent = 110
	// loadingPercent is the share of a node's limit from which an exchange may not move bytes from the log into memory. It is
	// lower, so that the results of the tasks that have filled the memory are still accepted. One growing keyspace cannot
	// reach it through the reserve.
	loadingPercent = 100 + reservePercent*3/4
	// exchangeHeadroom is the disk space that exchanges leave beside that for a compaction. It is less than
	// diskHeadroom - minGarbage, so a loop makes enough garbage for a compaction before it stops.
	exchangeHeadroom = 8 << 20
)

// admitsExchange reports whether a shard that has reached a limit or its quota accepts an exchange. The caller has the shard's lock.
func (e *engine) admitsExchange(s *shard, b *begun, g growth) bool {
	if b.exchange == noExchange {
		return false
	}
	if _, isFull := e.fullReplica(s, loadingPercent); isFull && s.loadsIntoMemory(&b.tx) {
		return false
	}
	if b.exchange == evenExchange {
		return true
	}

	bytes, _ := s.keyspaceTotal()
	isPastQuota := s.keyspace.QuotaMiB > 0 && reaches(bytes, s.keyspace.Quota(), multiplyingPercent)
	_, isPastLimit := e.fullReplica(s, multiplyingPercent)
	_, isPastDiskLimit := e.replicaAtDiskLimit(s, multiplyingPercent)
	isPastLimit = isPastLimit || (isPastDiskLimit && g.addsToLog())
	return !isPastQuota && !isPastLimit
}

// loadsIntoMemory reports whether a transaction adds large values that take memory, such as tasks. What it frees in exchange
// may be in the log alone. Small entries are bookkeeping, and do not count.
func (s *shard) loadsIntoMemory(tx *Tx) bool {
	if !s.countsResident() {
		return false
	}

	inMemory := func(name string, length int) int {
		if length <= maxResident || s.Keeps(name, length) {
			return 0
		}
		return length
	}

	added := 0
	for _, e := range tx.writes {
		added += inMemory(e.Key, len(e.Value))
		if old, exists := tx.shard.Newest(e.Key); exists {
			added -= inMemory(old.Key, old.Value.Len())
		}
	}
	return added > 0
}

// isCriticalWith reports whether a full disk has too little free space for exchanges, given what a compaction needs.
func isCriticalWith(free, neededToCompact int64) bool {
	return free < neededToCompact+exchangeHeadroom || free < minFreeDisk/2
}

// admitsExchange reports whether a shard that depends on a full disk accepts an exchange. The caller has the shard's lock.
func (d *diskSpace) admitsExchange(s *shard, kind exchange) bool {
	return kind != noExchange && !slices.ContainsFunc(s.inSync(), d.isCritical)
}

func (d *diskSpace) isCritical(store uint64) bool {
	if store == d.e.number {
		return d.critical.Load()
	}
	return d.othersCritical.has(store)
}
