package store

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/sharding/aside"
	"github.com/pacelinehq/paceline/sharding/logged"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// The records of the log begin with one of these.
const (
	recordOpened  = 'o' // an identity
	recordChanges = 'c'
	recordMulti   = 'm' // changes of shards to which every replica takes writes
	recordLayout  = 'l' // see [layouts] and [lineage]
)

// identity is what a disk says of itself.
type identity struct {
	Store string `json:"store"`
	// Opened is the process that has opened it last.
	Opened uint64 `json:"opened"`
	// Inherited is how many bytes the store held when a release with a memory limit first opened it, and at least 1.
	Inherited int64 `json:"inherited,omitempty"`
	// Keeps is the record from which the log must be complete, given the records before this one. Earlier releases leave it out.
	Keeps uint64 `json:"keeps,omitempty"`
	// Unerased is the cluster's time, in Unix milliseconds, from which the log may have deleted values of durable keys; 0 if it has none.
	Unerased int64 `json:"unerased"`
	// Replaces is the last record before a rewrite of all shards, which may be unfinished. Earlier releases ignore it.
	Replaces uint64 `json:"replaces,omitempty"`
	// Lost are the shards that a salvage has left with an accepted loss, until they have new epochs. Earlier releases ignore it.
	Lost []replica.ID `json:"lost,omitempty"`
}

// The time between two attempts to attach a store.
const (
	attachPause    = 100 * time.Millisecond
	maxAttachPause = 5 * time.Second
)

// shard is a replica with its lock.
type shard struct {
	id   replica.ID
	w    *writer
	hook hook
	mu   sync.Mutex
	*replica.Replica
	multi    *merged       // nil unless every replica takes writes; then the replica above is empty
	keyspace *fsm.Keyspace // as the state has it; nil until the shard was seen there
	number   int           // in that keyspace's layout
	cohort   *cohort       // that fills it, if it is the target of a reshard
	history  history       // of a source
	needs    replica.Needs
	lastNote notePosition
	progress progress
	linger   linger
	notice   commitNotice
	// runningTurns counts those of messages and alarms that rest on this leader.
	runningTurns atomic.Int32
	meter        meter
	account      account     // what it adds to the memory in use
	held         time.Time   // since when it takes no writes, if it does not; see [Store.Split]
	leads        atomic.Bool // as Leads says, for those without the lock
	active       bool        // it is in the list of those that may have something to do

	splitAnnounced time.Time // when this leader last heard that the shard is to be split
	inherited      inheritance
}

// Note implements [replica.Journal].
func (s *shard) Note(_ replica.ID, c replica.Change) uint64 {
	s.recount()
	if s.keyspace != nil && s.keyspace.InMemory {
		return 0
	}
	return s.w.note(s, c)
}

// pieceBytes is about how much of a shard one message or one step of a rewrite has.
const pieceBytes = 256 << 10

// empty forgets all that the replica has.
func (s *shard) empty() {
	s.Replica = replica.New(s.id, s, replica.Limits{Entries: 1 << 14, Bytes: pieceBytes, Kept: 2 << 20})
}

// engine is one opening of the disk, with its replicas.
type engine struct {
	node     string
	cluster  Cluster
	commands Commands
	hook     hook
	log      *slog.Logger
	disk     Log
	self     identity
	number   uint64 // of the store
	writer   *writer
	values   *logged.Reader
	// turnHolds keeps the records that the snapshots of turns may read.
	turnHolds logged.Holds
	memory    *memory
	seen      atomic.Pointer[fsm.State] // up to which all rows were seen
	seeing    sync.Mutex                // while seen moves on

	// The jobs that have state of their own.
	tender    *tender
	cleaner   *cleaner
	eraser    *eraser
	space     *diskSpace
	slow      *slowStores
	resharder *resharder
	readiness *readiness
	stale     *staleKeeper
	weak      *weakReader
	history   *historyGuard

	mu        sync.RWMutex
	shards    map[replica.ID]*shard
	links     map[string][linkKinds]*link
	lateness  lateness
	watches   watches
	layouts   layouts
	lineage   *lineage
	faults    *faultLedger
	cuts      cutParts
	setAside  func(aside.Origin, iter.Seq[*Entry]) error
	wakeCheck chan struct{} // a replica may await its check, or be retained
	// leaving is set when others are to lead all shards, because the node stops.
	leaving atomic.Bool
	// isChecked is set once no replica in sync is unchecked.
	isChecked atomic.Bool
	// confirmed is when this store has seen the cluster's newest state, in Unix time.
	confirmed atomic.Int64
	copied    atomic.Int64 // see [Store.IsCopying]; in Unix time
	ctx       context.Context
	wg        async.Group
}

// openEngine reads the log, and counts its records in progress.
func openEngine(cfg Config, h hook, disk Log, progress *atomic.Uint64) (*engine, error) {
	e := &engine{
		node: cfg.Node, cluster: cfg.Cluster, commands: cfg.Commands, hook: h, log: cfg.Logger, disk: disk, writer: newWriter(disk),
		shards: map[replica.ID]*shard{}, links: map[string][linkKinds]*link{},
		layouts:   layouts{byKeyspace: map[uint64]fsm.StoredLayout{}},
		wakeCheck: make(chan struct{}, 1),
	}
	e.values = logged.NewReader(valueLog{e.writer}, e.fetchValue)
	e.memory = newMemory()
	e.tender = newTender(e)
	e.cleaner = &cleaner{e: e, spareLog: cmp.Or(cfg.SpareLog, spareLog)}
	e.eraser = &eraser{e: e, requests: erasureRequests{numbers: map[string]uint64{}}}
	e.space = &diskSpace{e: e}
	e.slow = &slowStores{e: e, announced: map[uint64]time.Time{}, readmitted: map[uint64]time.Time{}}
	e.resharder = &resharder{e: e, wake: make(chan struct{}, 1)}
	e.readiness = &readiness{e: e}
	e.history = newHistoryGuard(e, cfg.LostLogs)
	e.stale = &staleKeeper{e: e}
	e.weak = &weakReader{e: e, byNode: map[string]freshness{}, asking: map[string]chan struct{}{}}

	e.setAside = cfg.copySaver()
	e.lineage = newLineage()
	e.seen.Store(fsm.NewState())
	err := disk.Replay(func(at uint64, record []byte) error {
		progress.Add(1)
		if err := e.replay(record, at); err != nil {
			return fmt.Errorf("reading record %d of the store: %w", at, err)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}

	first, _ := disk.Bounds()
	if e.self.hasLostRecords(first) {
		return nil, ErrLostRecords
	}
	e.self.Keeps = max(e.self.Keeps, first, 1)
	e.setLimit(cfg)
	return e, nil
}

// make returns a shard, and makes one that is not there.
func (e *engine) make(id replica.ID) *shard {
	e.mu.Lock()
	defer e.mu.Unlock()
	s := e.shards[id]
	if s == nil {
		s = &shard{id: id, w: e.writer, hook: e.hook, account: e.memory.open(id.Keyspace)}
		s.empty()
		e.shards[id] = s
	}
	return s
}

func (e *engine) shard(id replica.ID) *shard {
	e.mu.RLock()
	defer e.mu.RUnlock()
	return e.shards[id]
}

// attach tells the cluster that this process has the store now. The disk knows it before.
func (e *engine) attach(ctx context.Context, incarnation uint64) error {
	was := e.self.Opened
	if e.self.Store == "" {
		e.self.Store = newID()
	}
	e.self.Opened = max(uint64(time.Now().UnixNano()), was+1)
	if err := e.noteIdentity(); err != nil {
		return err
	}
	backoff := async.Backoff{First: attachPause, Max: maxAttachPause}
	for pause := backoff.First; ; pause = backoff.Next(pause) {
		res, err := e.cluster.Propose(ctx, fsm.AttachStore{Node: e.node, Incarnation: incarnation, Store: e.self.Store, Opened: was, Process: e.self.Opened})
		if err == nil {
			st, ok := res.Value.(*fsm.Store)
			if !ok {
				return errors.New("the store is already attached") // the result is lost if a copy of the state has covered the entry
			}
			e.number = st.Number
			return nil
		}
		if fsm.KindOf(err) != fsm.StaleRevision { // there is no leader, or the node is not registered yet
			e.log.Debug("cannot attach the store yet", "error", err)
			if !async.Sleep(ctx, pause) {
				return ctx.Err()
			}
			continue
		}
		e.log.Warn("the store is missing writes (restored from a backup?); rejoining as a new replica", "store", e.self.Store)
		e.self.Store, was = newID(), 0
		if err := e.noteIdentity(); err != nil {
			return err
		}
	}
}

// hasLostRecords reports whether a log that begins with a record, and whose last identity is this one, has lost the
// records that took the place of older ones.
func (i identity) hasLostRecords(first uint64) bool {
	if i.Store == "" {
		return first > 1
	}
	return i.Keeps != 0 && first > i.Keeps
}

func (i identity) record() []byte {
	raw, err := json.Marshal(i)
	if err != nil {
		panic(err) // it is a text and a number
	}
	return append([]byte{recordOpened}, raw...)
}

func (e *engine) noteIdentity() error {
	if err := e.disk.Append([][]byte{e.self.record()}); err != nil {
		return err
	}
	_, last := e.disk.Bounds()
	e.writer.next = last + 1
	return nil
}

// run takes part in the cluster until ctx ends or the disk fails.
func (e *engine) run(ctx context.Context, open func()) error {
	ctx, stop := context.WithCancel(ctx)
	e.ctx = ctx
	defer e.each(func(s *shard) { s.Resign() }) // when nobody takes over any more
	defer e.wg.Wait()
	defer stop()
	if err := e.see(e.cluster.State()); err != nil {
		return err
	}
	e.space.measure(ctx)
	open()
	e.each(e.hook.see)
	failed := make(chan error, 2)
	e.wg.Go(func() { failed <- e.writer.run(ctx, e.synced, e.appended) })
	e.wg.Go(func() { failed <- e.watch(ctx) })
	e.wg.Go(func() { e.check(ctx) })
	e.wg.Go(func() { e.review(ctx) })
	e.wg.Go(func() { e.tender.run(ctx) })
	e.wg.Go(func() { e.space.run(ctx) })
	e.wg.Go(func() { e.slow.run(ctx) })
	e.wg.Go(func() { e.tendMulti(ctx) })
	e.wg.Go(func() { e.cleaner.run(ctx) })
	e.wg.Go(func() { e.sweep(ctx) })
	e.wg.Go(func() { receiptKeeper{e}.run(ctx) })
	e.wg.Go(func() { newUsagePoller(e).run(ctx) })
	e.wg.Go(func() { e.resharder.run(ctx) })
	return <-failed
}

// synced says that the changes of a shard up to a place are on the disk.
func (e *engine) synced(s *shard, place uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.multi != nil {
		e.syncedMulti(s, place)
		return
	}
	s.Synced(place)
	if s.Items().HasSpots() {
		s.recount() // large values have left the table since their note
	}
	if s.Leads() {
		e.spread(s)
		e.tender.wakeIfDrained(s)
	}
}

// appended records how long an append to the log has taken.
func (e *engine) appended(took time.Duration) { e.slow.note(e.number, took) }

// spread sends what a shard that is led here has for others. The caller has the shard's lock.
func (e *engine) spread(s *shard) {
	if s.linger.isOn {
		return
	}

	for _, store := range e.seen.Load().Stores.All() {
		if store.Node != "" && s.Lacks(store.Number) {
			e.link(store.Node, s.urgent(store.Number)).add(s)
		}
	}
	e.tender.activate(s)
}

func (e *engine) storeOn(node string) uint64 {
	if s, has := e.seen.Load().StoreOn(node); has {
		return s.Number
	}
	return 0
}

// watch keeps the shards in step with the cluster's state.
func (e *engine) watch(ctx context.Context) error {
	for ctx.Err() == nil {
		st := e.cluster.State()
		if err := e.see(st); err != nil {
			return err
		}
		for set, err := range e.cluster.Watch(ctx, st.Index()) {
			if err != nil {
				async.Sleep(ctx, attachPause)
			}
			if err != nil || set.Reset || slices.ContainsFunc(set.Changes, matters) {
				break
			}
		}
	}
	return nil
}

func matters(c fsm.Change) bool {
	return c.Table == fsm.TableReplicas || c.Table == fsm.TableStores || c.Table == fsm.TableKeyspaces
}

// see takes a newer state. Nobody is told of its revision before all shards know it.
func (e *engine) see(st *fsm.State) error {
	e.seeing.Lock()
	defer e.seeing.Unlock()
	if err := e.history.noticeLosses(); err != nil {
		return err
	}
	if st.Index() < e.seen.Load().Index() {
		return nil
	}
	if own, has := st.Stores.Get(e.self.Store); !has || own.Node != e.node || own.Opened != e.self.Opened {
		return errReplaced
	}
	old := e.seen.Load()
	wasDown := e.stale.wasDown(old, st)
	if wasDown || old.Index() == 0 {
		e.stale.noteReturn()
	}
	moved := old.Stores.Len() != st.Stores.Len() // a store, to another node
	restarted := false
	for _, store := range st.Stores.All() {
		was, had := old.Stores.Get(store.ID)
		moved = moved || !had || was.Node != store.Node
		restarted = restarted || had && was.Since != store.Since
		if had && was.Since != store.Since && store.Number != e.number {
			e.each(func(s *shard) { s.Restarted(store.Number) })
		}
	}
	live := map[uint64]*fsm.Keyspace{}
	for name, k := range st.Keyspaces.All() {
		if k.ID == 0 {
			continue
		}
		live[k.ID] = k
		before, _ := old.Keyspaces.Get(name)
		if before != k {
			e.layouts.note(e.writer, k)
			e.split(k)
		}
		for _, row := range st.Replicas.Prefix(name + "/") {
			if was, had := old.Replicas.Get(row.Key()); had && was.Revision == row.Revision && !moved && before == k && !(restarted && k.Multi()) {
				continue
			}
			for n := range row.Shards {
				e.seeShard(st, k, row.First+n, row.Shards[n], wasDown)
			}
		}
	}
	isGone := goneFrom(st, live)
	e.forget(isGone)
	e.hook.forget(isGone)
	e.seen.Store(st)
	wake(e.resharder.wake)
	wake(e.wakeCheck)
	e.hook.wake()
	e.each(func(s *shard) {
		if s.Leads() {
			e.spread(s)
		}
	})
	return nil
}

// forget deletes the shards that are gone.
func (e *engine) forget(gone func(replica.ID) bool) {
	var list []replica.ID
	e.each(func(s *shard) {
		if gone(s.id) {
			if s.multi != nil {
				s.multi.See(fsm.Replicas{InSync: []uint64{0}, Version: math.MaxUint64}, e.number, nil, 0)
			}
			s.See(fsm.Replicas{InSync: []uint64{0}}, e.number, nil)
			s.Release(replica.Leap{})
			s.recount() // an unfinished copy ends without a note
			list = append(list, s.id)
		}
	})
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, id := range list {
		delete(e.shards, id)
	}
}

func (e *engine) seeShard(st *fsm.State, k *fsm.Keyspace, shard int, row fsm.Replicas, wasDown bool) {
	id := replica.IDOf(k, shard)
	if e.shard(id) == nil && !slices.Contains(row.Target, e.node) && !slices.Contains(row.InSync, e.number) {
		return
	}
	if !k.InMemory {
		e.lineage.note(e.writer, st, k)
	}
	e.eraser.noteKeyspace(st, k)
	var targets []uint64
	for _, node := range row.Target {
		if store, has := st.StoreOn(node); has {
			targets = append(targets, store.Number)
		}
	}
	s := e.make(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.keyspace, s.number = k, shard
	if k.Multi() {
		e.seeMulti(st, s, row)
		return
	}
	if row.Anew != 0 && row.Anew == row.Epoch && row.Epoch != s.Row().Epoch { // it begins anew
		s.Resign()
		s.empty()
	}
	if isFirstState := e.seen.Load().Index() == 0; isFirstState && !k.InMemory {
		s.Distrust(row, e.number)
	}
	if !k.InMemory {
		s.RetainIfBypassed(row, e.number)
	}
	if wasDown && !k.InMemory && !slices.Contains(targets, e.number) {
		s.Retain(row, e.number)
	}
	e.tender.lostLeads.see(s.Row(), row, targets)
	s.See(row, e.number, targets)
	s.leads.Store(s.Leads())
	e.hook.see(s)
}

// each calls f with every shard, whose lock it has.
func (e *engine) each(f func(*shard)) {
	e.mu.RLock()
	list := make([]*shard, 0, len(e.shards))
	for _, s := range e.shards {
		list = append(list, s)
	}
	e.mu.RUnlock()
	for _, s := range list {
		s.mu.Lock()
		f(s)
		s.mu.Unlock()
	}
}
