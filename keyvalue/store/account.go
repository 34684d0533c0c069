package store

import (
	"sync"
	"sync/atomic"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// memory counts what the replicas of one store take. The counters are exact after each change of a shard. What depends on
// who leads, or on a keyspace's settings, follows with the next sweep.
type memory struct {
	limit int64 // 0 for none

	// bytes is what counts against the limit. Tombstones and evictable are parts of it, and history is not.
	bytes, tombstones, evictable, history atomic.Int64
	// overdue is the memory of overdue receipts, which bytes leaves out.
	overdue atomic.Int64
	// backlog is the sum of [merged.backlog].
	backlog atomic.Int64
	// written is by how much this store's own writes have grown or shrunk the values, and unpolled by how much they
	// have grown them since the peers were last asked.
	written, unpolled atomic.Int64

	// evicts is set once a shard here belongs to a keyspace that evicts.
	evicts atomic.Bool

	// disk is what the same replicas take in the log. It follows each measurement of the disk.
	disk atomic.Pointer[diskUse]

	peers                atomic.Pointer[peers]
	wakeSweep, wakePolls chan struct{}

	mu        sync.Mutex // also held while peers is replaced
	keyspaces map[uint64]*keyspaceCounters
}

// keyspaceCounters is what one store counts for a keyspace.
type keyspaceCounters struct {
	// held is what all its replicas here take.
	held atomic.Int64
	// These count the values in the shards that the store leads, so their sum over all stores is one copy of the keyspace.
	keys, expiring, bytes, evictable, diskOnly atomic.Int64
	// overdue is the overdue receipts in those shards, which bytes leaves out.
	overdue atomic.Int64
	// cutoff is the expiry before which overdue receipts must go for the rest to fit into this store; 0 if all fit.
	cutoff atomic.Int64
	// shards is how many it leads.
	shards atomic.Int64
	// refused counts writes, and evicted keys.
	refused, evicted atomic.Int64
}

func newMemory() *memory {
	m := &memory{wakeSweep: make(chan struct{}, 1), wakePolls: make(chan struct{}, 1), keyspaces: map[uint64]*keyspaceCounters{}}
	m.peers.Store(newPeers(nil))
	m.disk.Store(&diskUse{})
	return m
}

// limitPerUnwritten is how many bytes of the limit allow one byte to wait for the disk. It then takes memory three times:
// while it waits, while it is written, and in the log's buffer.
const limitPerUnwritten = 32

// valueBytes returns what the values of all shards take if they are in memory. The counters have less while the store
// opens: until a shard knows its keyspace, it leaves in the log whatever may be a durable key's.
func (e *engine) valueBytes() (bytes int64) {
	e.each(func(s *shard) {
		size := s.memorySize()
		bytes += int64(size.Bytes - size.TombstoneBytes)
	})
	return bytes
}

// setLimit counts what the log has brought back, and sets the limit. A store that an earlier release has filled may grow
// by a third beyond that, so that an upgrade refuses no writes.
func (e *engine) setLimit(cfg Config) {
	e.each((*shard).recount)
	if e.self.Inherited == 0 {
		e.self.Inherited = max(1, e.valueBytes())
	}
	if cfg.MemoryLimit == 0 {
		return
	}

	e.memory.limit = max(cfg.MemoryLimit, min(e.self.Inherited*4/3, cfg.MaxInheritedLimit))
	e.writer.maxUnwritten = int(min(maxUnwritten, max(recordBytes, e.memory.limit/limitPerUnwritten)))
	if e.memory.limit > cfg.MemoryLimit {
		e.log.Warn("raising the store's memory limit above its default, for the data that it held before the upgrade; set --store-memory to choose one",
			"defaultBytes", cfg.MemoryLimit, "limitBytes", e.memory.limit)
	}
}

// account is one shard's part of the counters.
type account struct {
	memory   *memory
	keyspace *keyspaceCounters
	counted  footprint
}

// footprint is what a shard adds to the counters of the same names.
type footprint struct {
	bytes, tombstones, evictable, history, backlog int64
	ledKeys, ledExpiring, ledBytes, ledEvictable   int64
	ledDiskOnly, ledShards                         int64
	overdue, ledOverdue                            int64
}

// open returns the account of a new shard.
func (m *memory) open(keyspace uint64) account {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.keyspaces[keyspace] == nil {
		m.keyspaces[keyspace] = &keyspaceCounters{}
	}
	return account{memory: m, keyspace: m.keyspaces[keyspace]}
}

// pruneCounters drops the counters of deleted keyspaces.
func (m *memory) pruneCounters(st *fsm.State) {
	exists := map[uint64]bool{}
	for _, k := range st.Keyspaces.All() {
		exists[k.ID] = true
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	for id, k := range m.keyspaces {
		if !exists[id] && id <= st.Revision() && k.held.Load() == 0 {
			delete(m.keyspaces, id)
		}
	}
}

// memorySize returns what the shard takes with all its values in memory. Quotas count that.
func (s *shard) memorySize() replica.Size {
	if s.multi != nil {
		return s.multi.Size()
	}
	return s.PackedSize()
}

// countsResident reports whether the values that are in the log alone do not count as the shard's memory.
func (s *shard) countsResident() bool {
	return s.multi == nil && s.mayKeepValues()
}

// countedSize returns what counts as the shard's memory.
func (s *shard) countedSize() replica.Size {
	if s.countsResident() {
		return s.ResidentSize()
	}
	return s.memorySize()
}

func (s *shard) footprint() footprint {
	size, resident := s.memorySize(), s.countedSize()
	size.Bytes -= size.OverdueBytes
	resident.Bytes -= resident.OverdueBytes

	values := int64(size.Bytes - size.TombstoneBytes)
	f := footprint{bytes: int64(resident.Bytes + resident.IncomingBytes), tombstones: int64(size.TombstoneBytes), history: int64(size.HistoryBytes)}
	f.overdue = int64(resident.OverdueBytes)

	if s.multi != nil && size.Bytes > 0 {
		f.backlog = s.multi.backlog
	}

	switch s.eviction() {
	case fsm.EvictAllKeysRandom:
		f.evictable = values
	case fsm.EvictVolatileTTL:
		f.evictable = int64(size.ExpiringBytes)
	}

	if s.speaks() && !s.isReshardTarget() {
		f.ledKeys, f.ledExpiring = int64(size.Values), int64(size.Expiring)
		f.ledBytes, f.ledEvictable = values, f.evictable
		f.ledDiskOnly = int64(size.Bytes - resident.Bytes)
		f.ledOverdue = int64(size.OverdueBytes)
		f.ledShards = 1
	}
	return f
}

// recount brings the counters up to date with a shard, whose lock the caller has.
func (s *shard) recount() {
	m, k := s.account.memory, s.account.keyspace
	if s.eviction() != "" && !m.evicts.Load() {
		m.evicts.Store(true)
	}

	was, now := s.account.counted, s.footprint()
	if now == was {
		return
	}
	s.account.counted = now

	add(&m.bytes, now.bytes-was.bytes)
	add(&m.tombstones, now.tombstones-was.tombstones)
	add(&m.evictable, now.evictable-was.evictable)
	add(&m.history, now.history-was.history)
	add(&m.backlog, now.backlog-was.backlog)
	add(&m.overdue, now.overdue-was.overdue)
	add(&k.held, now.bytes-was.bytes)
	add(&k.keys, now.ledKeys-was.ledKeys)
	add(&k.expiring, now.ledExpiring-was.ledExpiring)
	add(&k.bytes, now.ledBytes-was.ledBytes)
	add(&k.evictable, now.ledEvictable-was.ledEvictable)
	add(&k.diskOnly, now.ledDiskOnly-was.ledDiskOnly)
	add(&k.overdue, now.ledOverdue-was.ledOverdue)
	add(&k.shards, now.ledShards-was.ledShards)

	if m.needsSweep() {
		wake(m.wakeSweep)
	}
}

// add spares the cores a write to a shared counter that does not change.
func add(counter *atomic.Int64, delta int64) {
	if delta != 0 {
		counter.Add(delta)
	}
}

// wake signals a goroutine without waiting for it.
func wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// reaches reports whether bytes are at least a percentage of a limit. Nothing reaches the limit 0.
func reaches(bytes, limit, percent int64) bool { return limit > 0 && bytes*100 >= limit*percent }
