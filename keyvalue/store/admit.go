package store

import (
	"fmt"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/keytree"
	"github.com/pacelinehq/paceline/sharding/logged"
	"github.com/pacelinehq/paceline/sharding/multi"
)

// WarnPercent is the share of a limit or a quota from which memory counts as low.
const WarnPercent = 80

// blindDeletePercent is the share of a node's limit from which even a deletion is refused if it takes memory. That is
// one of an absent key in a multi keyspace.
const blindDeletePercent = 110

// reservePercent is the share of a node's limit that lies on top of it, for small keyspaces.
const reservePercent = 10

// IsOutOfMemory reports whether a write was refused because of a node's memory or disk, or a keyspace's quota. It has changed
// nothing in its shard.
func IsOutOfMemory(err error) bool { return fsm.KindOf(err) == fsm.OutOfMemory }

// admit cancels a request that would grow a shard for which there is no capacity. The caller has the shard's lock, and
// writes what is left of the request.
func (e *engine) admit(s *shard, b *begun) {
	if len(b.tx.writes) == 0 {
		return
	}

	growth := s.growth(&b.tx)
	err := e.refusal(s, growth.plus(b.unearned))
	if err != nil && !b.isUpkeep && !e.admitsExchange(s, b, growth) {
		b.reply = reply{err: err}
		b.tx.Cancel()
		s.account.keyspace.refused.Add(1)
		wake(e.memory.wakePolls) // the report may be out of date
		return
	}

	b.tx.detach(len(b.value))
	s.noteWritten(growth)
	if s.multi != nil {
		s.multi.backlog += max(0, growth.total)
	}
}

// growth is by how many bytes a transaction changes a shard.
type growth struct {
	// values leaves tombstones out, and total does not. resident is the part of values that counts as memory.
	values, total, resident int64
}

func (g growth) plus(bytes int64) growth {
	return growth{g.values + bytes, g.total + bytes, g.resident + bytes}
}

func (g *growth) add(other growth, sign int64) {
	g.values += sign * other.values
	g.total += sign * other.total
	g.resident += sign * other.resident
}

// addsData also covers small values that replace a larger one in the log.
func (g growth) addsData() bool { return g.values > 0 || g.resident > 0 }

func (s *shard) growth(tx *Tx) (g growth) {
	for _, e := range tx.writes {
		g.add(s.sizeOfNew(e), 1)
		if old, exists := tx.shard.Newest(e.Key); exists {
			g.add(s.sizeOf(&old), -1)
		}
	}
	return g
}

// sizeOf returns what an entry of the shard counts as.
func (s *shard) sizeOf(i *item) growth { return s.sizeOfLengths(i.Len(), i.ResidentLen(), i.Deleted) }

// sizeOfNew returns what an entry will count as once it is written.
func (s *shard) sizeOfNew(e *Entry) growth {
	length := len(e.Key) + len(e.Value)
	if s.Keeps(e.Key, len(e.Value)) {
		return s.sizeOfLengths(length, len(e.Key)+logged.SpotBytes, e.Deleted)
	}
	return s.sizeOfLengths(length, length, e.Deleted)
}

func (s *shard) sizeOfLengths(whole, resident int, isDeleted bool) growth {
	size := func(length int) int64 {
		return int64(length) + entryOverhead(s.keyspace, int64(length))
	}

	switch {
	case isDeleted:
		return growth{total: size(whole)}
	case !s.countsResident():
		resident = whole
	}
	return growth{values: size(whole), total: size(whole), resident: size(resident)}
}

// entryOverhead returns what an entry counts as beside its key and value, given their length.
func entryOverhead(k *fsm.Keyspace, length int64) int64 {
	if k.Multi() {
		return multi.EntryOverhead
	}
	return int64(keytree.Overhead(int(length)))
}

// refusal returns why a shard must not grow so; nil if it may.
func (e *engine) refusal(s *shard, g growth) error {
	if !g.addsData() && g.total <= 0 {
		return nil
	}

	if g.values > 0 && s.isAtQuota() {
		return fsm.Errorf(fsm.OutOfMemory, "keyspace", s.keyspace.Name, "has reached its quota of %d MiB", s.keyspace.QuotaMiB).
			WithHint("delete keys, or raise the quota, as with `paceline keyspace update %s --quota %d`%s", s.keyspace.Name, 2*s.keyspace.QuotaMiB, e.hook.memoryHint(s.keyspace))
	}

	percent := int64(100)
	if !g.addsData() {
		percent = blindDeletePercent
	}
	if store, isFull := e.fullReplica(s, percent); isFull {
		return e.errFull(s, store)
	}

	if !g.addsToLog() {
		return nil
	}
	if store, isAtLimit := e.replicaAtDiskLimit(s, 100); isAtLimit {
		return e.errAtDiskLimit(s, store)
	}
	return nil
}

// errFull is the refusal of a write to a shard because of a full store. It names the keyspace that takes most of that store.
func (e *engine) errFull(s *shard, store uint64) error {
	st := e.seen.Load()
	largest, most := s.keyspace, int64(0)
	for _, k := range st.Keyspaces.All() {
		if held := e.heldOn(store, k.ID); held > most {
			largest, most = k, held
		}
	}

	share := ""
	if most > 0 {
		share = fmt.Sprintf("; keyspace %s takes %d MiB", largest.Name, mebibytes(most))
	}
	return fsm.Errorf(fsm.OutOfMemory, "node", st.NodeWith(store), "has reached its memory limit of %d MiB for keys and values%s", e.estimate(store).Limit>>20, share).
		WithHint("delete keys, add nodes, or raise the node's --store-memory; see `paceline keyspace status %s`%s%s", largest.Name, e.hook.memoryHint(largest), largest.SpreadHint())
}

func (s *shard) isAtQuota() bool {
	if s.keyspace.QuotaMiB == 0 {
		return false
	}

	bytes, _ := s.keyspaceTotal()
	return bytes >= s.keyspace.Quota()
}

// fullReplica returns a store that gets the writes to a shard, and has reached a percentage of its limit, at least 100.
// It is not full for a shard that may use its reserve.
func (e *engine) fullReplica(s *shard, percent int64) (store uint64, found bool) {
	m := e.memory
	if !reaches(m.bytes.Load(), m.limit, 100) && m.written.Load() < m.peers.Load().fullAt {
		return 0, false
	}

	for _, store := range s.receivers() {
		r := e.estimate(store)
		if reaches(r.Bytes, r.Limit, percent) && !e.mayUseReserve(s, store, r) {
			return store, true
		}
	}
	return 0, false
}

// mayUseReserve reports whether a shard's keyspace takes less of a full store than is left of its reserve. So a keyspace
// that keeps growing gets half of the rest at most, and the smaller ones go on. A restore must fit without the reserve.
func (e *engine) mayUseReserve(s *shard, store uint64, r report) bool {
	if s.isStaged() {
		return false
	}

	left := r.Limit + r.Limit*reservePercent/100 - r.Bytes
	return e.heldOn(store, s.id.Keyspace) < left
}

// receivers returns the stores that get the writes to a shard: those in sync, and those that are to join. Some come twice.
func (s *shard) receivers() []uint64 {
	if s.multi != nil {
		return append(s.multi.Others(), s.multi.Store())
	}
	return slices.Concat(s.Row().InSync, s.Targets())
}
