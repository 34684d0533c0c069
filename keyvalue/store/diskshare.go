package store

import (
	"fmt"
	"maps"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// Memory does not bound the values that stay in the log, and a full disk stops all keyspaces. So those
// values have a limit of their own, well before the disk is full. See ADR 137.

// diskLimitPercent is the share of the data that would fill a disk from which values that stay in the log are refused.
const diskLimitPercent = 80

// diskUse is what a store says about its disk. It is never changed, only replaced.
type diskUse struct {
	// Bytes is the live data of all replicas without overdue receipts, and counts against Limit, which is 0 for none.
	Bytes int64 `json:"bytes,omitempty"`
	Limit int64 `json:"limit,omitempty"`
	// Held has the parts of Bytes, by keyspace.
	Held map[uint64]int64 `json:"held,omitempty"`
}

// liveBytes estimates what the shard's entries take in the log.
func (s *shard) liveBytes() int64 {
	if s.needs.Oldest() == 0 {
		return 0
	}
	return diskBytes(s.size())
}

// limitedBytes is the part of [shard.liveBytes] that counts against the disk's limit.
func (s *shard) limitedBytes() int64 {
	return max(0, s.liveBytes()-int64(s.memorySize().OverdueBytes))
}

// count updates [memory.disk], and returns the live bytes.
func (d *diskSpace) count(free int64, isKnown bool) (live int64) {
	use := &diskUse{Held: map[uint64]int64{}}
	d.e.each(func(s *shard) {
		live += s.liveBytes()
		if bytes := s.limitedBytes(); bytes > 0 {
			use.Bytes += bytes
			use.Held[s.id.Keyspace] += bytes
		}
	})

	if isKnown {
		fills := (free + d.e.disk.Size() - diskHeadroom) / 2
		use.Limit = max(1, fills*diskLimitPercent/100)
	}
	d.e.memory.disk.Store(use)
	return live
}

// diskOf returns the disk of a store as it was last measured or reported.
func (e *engine) diskOf(store uint64) diskUse {
	if store == e.number {
		return *e.memory.disk.Load()
	}
	return e.memory.peers.Load().byStore[store].Disk
}

// addsToLog reports whether a transaction adds values that take no memory.
func (g growth) addsToLog() bool { return g.values > 0 && g.values > g.resident }

// replicaAtDiskLimit returns an in-sync store that has reached a percentage of its disk's limit, at least 100, unless minInSync
// others have not. As with memory, a keyspace may go on while it takes less of that store than is left of a reserve.
func (e *engine) replicaAtDiskLimit(s *shard, percent int64) (store uint64, found bool) {
	inSync := s.inSync()
	left := len(inSync)
	for _, candidate := range inSync {
		disk := e.diskOf(candidate)
		if !reaches(disk.Bytes, disk.Limit, percent) {
			continue
		}

		reserve := disk.Limit + disk.Limit*reservePercent/100 - disk.Bytes
		if s.isStaged() || disk.Held[s.id.Keyspace] >= reserve {
			store = candidate
			left--
		}
	}
	return store, store != 0 && left < s.keyspace.MinInSync
}

// errAtDiskLimit is the refusal of a write to a shard because of a store's disk. It names the keyspace that takes most of that.
func (e *engine) errAtDiskLimit(s *shard, store uint64) error {
	st, disk := e.seen.Load(), e.diskOf(store)
	largest := s.keyspace
	for _, k := range st.Keyspaces.All() {
		if disk.Held[k.ID] > disk.Held[largest.ID] {
			largest = k
		}
	}

	share := fmt.Sprintf("keyspace %s takes %d MiB", largest.Name, mebibytes(disk.Held[largest.ID]))
	return fsm.Errorf(fsm.OutOfMemory, "node", st.NodeWith(store), "has no disk space for more large values: its limit is %d MiB of data, and %s", disk.Limit>>20, share).
		WithHint("delete keys, add nodes, or enlarge the node's disk to four times its data; see `paceline keyspace status %s`%s", largest.Name, e.hook.memoryHint(largest))
}

// refusalOfDisk returns an error if one of the nodes would pass its disk's limit with so many more bytes.
func refusalOfDisk(reports map[string]report, bytes int64) error {
	for _, node := range slices.Sorted(maps.Keys(reports)) {
		disk := reports[node].Disk
		if disk.Limit > 0 && disk.Bytes+bytes > disk.Limit {
			return fsm.Errorf(fsm.OutOfMemory, "node", node, "would have to store %d MiB beside the %d MiB that it has, but the limit of its disk is %d MiB of data",
				mebibytes(bytes), mebibytes(disk.Bytes), disk.Limit>>20).
				WithHint("delete keys, add nodes, or free %d MiB more on the node's disk; a backup that is being restored takes space there too",
					mebibytes(2*(disk.Bytes+bytes-disk.Limit)*100/diskLimitPercent))
		}
	}
	return nil
}
