package store

import (
	"context"
	"maps"
	"math"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/rpc"
)

const (
	// Peers are asked for their usage every pollEvery, and sooner while writes come, but never more often than minPollPause.
	// While none come and nothing depends on recent reports, only idlePolls peers are asked each time, in turns.
	// Once a whole round has shown no change, only quietPolls are.
	pollEvery    = time.Second
	idlePolls    = 4
	quietPolls   = 1
	minPollPause = 5 * time.Millisecond
	// When a peer does not respond, others soon lead and count its shards. Its limit holds for longer: it may
	// only have paused, and must then take all that was written.
	shardsLapse = 3 * time.Second
	limitLapses = time.Minute
	// A store asks again when it has admitted maxUnpolled bytes, or one in pollSteps of the lowest limit or quota.
	maxUnpolled = 1 << 20
	pollSteps   = 64
)

// report is what a store says about its memory and its disk. The fields are those of [memory].
type report struct {
	Limit      int64                     `json:"limit,omitempty"`
	Bytes      int64                     `json:"bytes,omitempty"`
	Tombstones int64                     `json:"tombstones,omitempty"`
	Evictable  int64                     `json:"evictable,omitempty"`
	Overdue    int64                     `json:"overdue,omitempty"`
	Keyspaces  map[uint64]keyspaceReport `json:"keyspaces,omitempty"`
	// Held has what the replicas of each keyspace take, with tombstones.
	Held map[uint64]int64 `json:"held,omitempty"`
	// Shards has the bytes of the values in each replica, by keyspace and [replica.ID.Place], if they were asked for.
	Shards map[uint64]map[uint64]int64 `json:"shards,omitempty"`

	// DiskShards is Shards for the disk.
	Disk       diskUse                     `json:"disk,omitzero"`
	DiskShards map[uint64]map[uint64]int64 `json:"diskShards,omitempty"`
}

// keyspaceReport has the values of [keyspaceCounters].
type keyspaceReport struct {
	Keys      int64 `json:"keys,omitempty"`
	Expiring  int64 `json:"expiring,omitempty"`
	Bytes     int64 `json:"bytes,omitempty"`
	Evictable int64 `json:"evictable,omitempty"`
	DiskOnly  int64 `json:"diskOnly,omitempty"`
	Overdue   int64 `json:"overdue,omitempty"`
	Cutoff    int64 `json:"cutoff,omitempty"`
	Shards    int64 `json:"shards,omitempty"`
	Refused   int64 `json:"refused,omitempty"`
	Evicted   int64 `json:"evicted,omitempty"`
}

// totals returns this store's report without its keyspaces.
func (m *memory) totals() report {
	return report{Limit: m.limit, Bytes: m.bytes.Load(), Tombstones: m.tombstones.Load(), Evictable: m.evictable.Load()}
}

func (m *memory) report() report {
	m.mu.Lock()
	defer m.mu.Unlock()

	r := m.totals()
	r.Overdue = m.overdue.Load()
	r.Disk = *m.disk.Load()
	r.Keyspaces = make(map[uint64]keyspaceReport, len(m.keyspaces))
	r.Held = make(map[uint64]int64, len(m.keyspaces))
	for id, k := range m.keyspaces {
		r.Held[id] = k.held.Load()
		r.Keyspaces[id] = keyspaceReport{
			Keys: k.keys.Load(), Expiring: k.expiring.Load(), Bytes: k.bytes.Load(), DiskOnly: k.diskOnly.Load(),
			Evictable: k.evictable.Load(), Shards: k.shards.Load(), Refused: k.refused.Load(), Evicted: k.evicted.Load(),
			Overdue: k.overdue.Load(), Cutoff: k.cutoff.Load(),
		}
	}
	return r
}

// detail is how much a request for a report asks for.
type detail string

const (
	// counters costs no look at the shards.
	counters detail = ""
	// recounted has them counted again first, and byShard lists their sizes, too.
	recounted detail = "recount"
	byShard   detail = "shards"
)

// serveUsage reports this store's memory.
func (s *Store) serveUsage(_ context.Context, asked rpc.Text) (report, error) {
	e := s.engine.Load()
	if e == nil {
		return report{}, errClosed()
	}

	if detail(asked) == recounted {
		e.each((*shard).recount)
	}
	if detail(asked) != counters {
		e.space.count(e.space.free())
	}

	r := e.memory.report()
	if detail(asked) == byShard {
		r.Shards = e.shardSizes((*shard).valuesInMemory)
		r.DiskShards = e.shardSizes((*shard).limitedBytes)
	}
	return r, nil
}

func (s *shard) valuesInMemory() int64 {
	f := s.footprint()
	return f.bytes - f.tombstones
}

func (e *engine) shardSizes(sizeOf func(*shard) int64) map[uint64]map[uint64]int64 {
	sizes := map[uint64]map[uint64]int64{}
	e.each(func(s *shard) {
		if sizes[s.id.Keyspace] == nil {
			sizes[s.id.Keyspace] = map[uint64]int64{}
		}
		if bytes := sizeOf(s); bytes > 0 {
			sizes[s.id.Keyspace][s.id.Place()] = bytes
		}
	})
	return sizes
}

func askUsage(ctx context.Context, c Cluster, node string, d detail) (report, error) {
	return callUsage.Ask(ctx, c.CallData, node, rpc.Text(d))
}

// peer is the last report of another store.
type peer struct {
	report
	// asked is when it was asked for, and written the value of [memory.written] then.
	asked   time.Time
	written int64
}

// peers is what a store knows of the others. It is never changed, only replaced.
type peers struct {
	byStore map[uint64]peer
	// fullAt is the value of [memory.written] at which the first of them may reach its limit.
	fullAt      int64
	lowestLimit int64
	// isTight is set if one of them has reached [WarnPercent].
	isTight bool
}

func newPeers(byStore map[uint64]peer) *peers {
	all := &peers{byStore: byStore, fullAt: math.MaxInt64, lowestLimit: math.MaxInt64}
	for _, p := range byStore {
		if p.Limit > 0 {
			all.fullAt = min(all.fullAt, p.written+p.Limit-p.Bytes)
			all.lowestLimit = min(all.lowestLimit, p.Limit)
			all.isTight = all.isTight || reaches(p.Bytes, p.Limit, WarnPercent)
		}
	}
	return all
}

func (m *memory) editPeers(edit func(map[uint64]peer)) {
	m.mu.Lock()
	defer m.mu.Unlock()

	last := m.peers.Load().byStore
	next := make(map[uint64]peer, len(last))
	maps.Copy(next, last)
	edit(next)
	m.peers.Store(newPeers(next))
}

// estimate returns the memory of a store: exactly for this one, and for a peer as if it had received all that was
// written here since its report. A peer without a report has no limit.
func (e *engine) estimate(store uint64) report {
	if store == e.number {
		return e.memory.totals()
	}

	p := e.memory.peers.Load().byStore[store]
	p.Bytes += e.memory.written.Load() - p.written
	return p.report
}

// heldOn returns what the replicas of a keyspace take in a store: exactly for this one, and for a peer as it has reported.
func (e *engine) heldOn(store, keyspace uint64) int64 {
	if store != e.number {
		return e.memory.peers.Load().byStore[store].Held[keyspace]
	}

	e.memory.mu.Lock()
	defer e.memory.mu.Unlock()
	if k := e.memory.keyspaces[keyspace]; k != nil {
		return k.held.Load()
	}
	return 0
}

// keyspaceTotal returns what one copy of the values of a shard's keyspace takes, and how much of that may be evicted.
func (s *shard) keyspaceTotal() (bytes, evictable int64) {
	reported := int64(0)
	for _, p := range s.account.memory.peers.Load().byStore {
		part := p.Keyspaces[s.id.Keyspace]
		bytes += part.Bytes
		evictable += part.Evictable
		reported += part.Shards
	}

	// After leaders have changed, older reports still count the shards that have moved.
	own := s.account.keyspace
	if elsewhere := max(0, int64(s.keyspace.Shards)-own.shards.Load()); reported > elsewhere {
		bytes = bytes / reported * elsewhere
		evictable = evictable / reported * elsewhere
	}
	return bytes + own.bytes.Load(), evictable + own.evictable.Load()
}

// noteWritten counts a write of this store, and has the peers asked again once enough has been written.
func (s *shard) noteWritten(g growth) {
	m := s.account.memory
	add(&m.written, g.resident)
	if !g.addsData() {
		return
	}

	step := min(maxUnpolled, m.peers.Load().lowestLimit/pollSteps)
	if s.keyspace.QuotaMiB > 0 {
		step = min(step, s.keyspace.Quota()/pollSteps)
	}
	if m.unpolled.Add(max(g.values, g.resident)) >= step {
		wake(m.wakePolls)
	}
}

// usagePoller asks the other stores how much memory they use, for [memory.peers]. Only the goroutine of run uses its fields.
type usagePoller struct {
	e *engine
	// asking is set, by store, while a request is in flight.
	asking map[uint64]*atomic.Bool
	polls  polls
}

func newUsagePoller(e *engine) *usagePoller {
	return &usagePoller{e: e, asking: map[uint64]*atomic.Bool{}, polls: polls{turn: int(e.number)}}
}

// run keeps the reports of the other stores recent, until ctx ends. A peer that hangs delays no other.
func (u *usagePoller) run(ctx context.Context) {
	tick := time.NewTicker(pollEvery)
	defer tick.Stop()

	for isUrgent := false; ; {
		st := u.e.cluster.State()
		if st.Replicas.Len() > 0 {
			u.pollPeers(ctx, st, isUrgent || u.e.memory.needsRecentReports(st))
		}

		async.Sleep(ctx, minPollPause)
		select {
		case <-tick.C:
			isUrgent = false
		case <-u.e.memory.wakePolls:
			isUrgent = true
			u.e.memory.wakeEviction(st)
		case <-ctx.Done():
			return
		}
	}
}

// needsRecentReports reports whether a node is short of memory, or a keyspace has a quota or multi's bound on its
// backlog. Old reports would have eviction repeat what others have done.
func (m *memory) needsRecentReports(st *fsm.State) bool {
	for _, k := range st.Keyspaces.All() {
		if k.QuotaMiB > 0 || k.Multi() {
			return true
		}
	}

	own := m.totals()
	return m.peers.Load().isTight || (own.Limit > 0 && reaches(own.Bytes, own.Limit, WarnPercent))
}

// polls chooses whose turn it is while no report is urgent.
type polls struct {
	turn int
	// total is the sum of all stores' bytes as last seen, and unchanged counts the turns since it has changed.
	total     int64
	unchanged int
}

// next returns the stores that have not reported yet, and those whose turn it is.
func (p *polls) next(all []*fsm.Store, reports map[uint64]peer, ownBytes int64) (due []*fsm.Store) {
	total := ownBytes
	for _, store := range all {
		last, has := reports[store.Number]
		if !has {
			due = append(due, store)
		}
		total += last.Bytes
	}

	if total != p.total {
		p.total = total
		p.unchanged = 0
	}
	turns := idlePolls
	if p.unchanged >= len(all) {
		turns = quietPolls
	}

	for range min(turns, len(all)) {
		p.turn = (p.turn + 1) % len(all)
		p.unchanged++
		due = append(due, all[p.turn])
	}
	return due
}

// pollPeers asks all stores that are up, or those whose turn it is.
func (u *usagePoller) pollPeers(ctx context.Context, st *fsm.State, asksAll bool) {
	var due []*fsm.Store
	isUp := map[uint64]bool{}
	for _, store := range st.Stores.All() {
		n, exists := st.Nodes.Get(store.Node)
		if exists && n.State != fsm.NodeStateDown && store.Number != u.e.number {
			isUp[store.Number] = true
			due = append(due, store)
		}
	}

	if asksAll || len(due) <= idlePolls {
		u.e.memory.unpolled.Store(0)
	} else {
		due = u.polls.next(due, u.e.memory.peers.Load().byStore, u.e.memory.bytes.Load())
	}

	for _, store := range due {
		if u.asking[store.Number] == nil {
			u.asking[store.Number] = &atomic.Bool{}
		}

		busy := u.asking[store.Number]
		if busy.CompareAndSwap(false, true) {
			u.e.wg.Go(func() {
				defer busy.Store(false)
				u.pollPeer(ctx, store)
			})
		}
	}

	maps.DeleteFunc(u.asking, func(store uint64, _ *atomic.Bool) bool { return !isUp[store] })
	u.e.memory.editPeers(func(all map[uint64]peer) {
		maps.DeleteFunc(all, func(store uint64, _ peer) bool { return !isUp[store] })
	})
}

func (u *usagePoller) pollPeer(ctx context.Context, store *fsm.Store) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	asked, written := time.Now(), u.e.memory.written.Load()
	r, err := askUsage(ctx, u.e.cluster, store.Node, counters)

	u.e.memory.editPeers(func(all map[uint64]peer) {
		last := all[store.Number]
		switch {
		case err == nil:
			all[store.Number] = peer{report: r, asked: asked, written: written}
		case time.Since(last.asked) > limitLapses:
			delete(all, store.Number)
		case time.Since(last.asked) > shardsLapse:
			last.Keyspaces = nil
			all[store.Number] = last
		}
	})
}
