package store

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"iter"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/rpc"
	"github.com/pacelinehq/paceline/sharding/aside"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// Cluster is what a store needs of the cluster.
type Cluster interface {
	fsm.Cluster
	// Now is the cluster's time, by which values expire.
	Now() time.Time
	// StrongState returns a state that was the newest at some time after the call.
	StrongState(ctx context.Context) (*fsm.State, error)
	// WaitIndex returns a state that has an index.
	WaitIndex(ctx context.Context, index uint64) (*fsm.State, error)
	// Call sends a request to a node, which may be this one. Its error is [ErrNotSent] if the node
	// cannot have got the request, [ErrNoAnswer] if it may have, and else the node's answer.
	Call(ctx context.Context, node, method string, req []byte) ([]byte, error)
	// CallData is Call on a way of its own, so that nothing stands before the data of shards.
	CallData(ctx context.Context, node, method string, req []byte) ([]byte, error)
	// CallFiles is Call on the stream for large files, so that no client's request waits behind it.
	CallFiles(ctx context.Context, node, method string, request []byte) ([]byte, error)
	// Handle answers such requests.
	Handle(method string, h func(ctx context.Context, req []byte) ([]byte, error))
}

// What may go wrong with a call.
var (
	ErrNotSent  = errors.New("the node could not be reached")
	ErrNoAnswer = errors.New("the node did not respond")
)

// Log is where a store keeps its records.
type Log interface {
	// Replay passes each record to take, which must not keep it. It is the first call.
	Replay(take func(at uint64, record []byte) error) error
	// Append puts records at the end. They are on the disk when it returns; after an error none is.
	Append(records [][]byte) error
	// Bounds returns the oldest and the newest record, 0 for none.
	Bounds() (first, last uint64)
	// ReadPart reads a part of a record, without checking it.
	ReadPart(at uint64, offset int, b []byte) error
	// ReadCachedPart never waits for the disk.
	ReadCachedPart(at uint64, offset int, b []byte) (isRead bool)
	// EndSegment has the next append begin a new file.
	EndSegment()
	// DropBefore deletes older records, or some of them.
	DropBefore(at uint64) error
	// Size is what the log takes on the disk.
	Size() int64
	// Free returns how many more bytes the log can hold, or [errors.ErrUnsupported] if it can never tell.
	Free() (int64, error)
	Close() error
}

// Config is what a store needs.
type Config struct {
	Node        string
	Incarnation uint64
	Cluster     Cluster
	// Commands carries out the commands of [Store.Do]; nil if there are none.
	Commands Commands
	// Open opens the log. It is called again after the disk has failed.
	Open   func() (Log, error)
	Logger *slog.Logger
	// SpareLog is how many bytes the log may have beside twice those of the values; 64 MiB when 0.
	SpareLog int64
	// MemoryLimit is how many bytes the replicas on this node may take before writes to them are refused; 0 for no limit.
	MemoryLimit int64
	// MaxInheritedLimit is how far the limit is raised for data that was written by a release without limits.
	MaxInheritedLimit int64
	// Directory holds the log. Without it, a damaged store is not repaired.
	Directory Directory
	// SetAside saves the values of a replica that may have more than its leader, durably, before a copy replaces it. Without
	// it they are lost. For the keys that other replicas of a multi keyspace have deleted, the keyspace's name ends in ".deleted".
	SetAside func(keyspace string, shard int, values iter.Seq[*Entry]) error
	// SetAsidePaths returns the directories that have saved replicas or damaged stores, for the report of an erasure.
	SetAsidePaths func() []string
	// OnErasure, unless it is nil, is called before each confirmation of a forced erasure.
	OnErasure ErasureObserver
	// SaveCopy is called in the place of SetAside, if it is set. It also gets the deletions, and what the replica proves.
	SaveCopy func(origin aside.Origin, entries iter.Seq[*Entry]) error
	// LostLogs returns, by an ID of each loss, from which index this node has given up entries of its Raft log that may have been
	// committed. It must outlast restarts, and have a loss before the node's state shows the other history.
	LostLogs func() map[string]uint64
}

// Commands carries out requests of another protocol, each in one shard.
type Commands interface {
	// Apply does what a command asks for, and returns the answer. It must not wait for anything.
	Apply(tx *Tx, command string) (answer []byte)
}

// The calls between stores.
const (
	callReplicate = "shard-replicate"
	callKeys      = "shard-keys"
	callServes    = "shard-serves"
)

// probeTimeout is how long a store may take to say that it serves.
const probeTimeout = 300 * time.Millisecond

// confirmEvery is how often a store must have seen the cluster's newest state to count as one that serves.
const confirmEvery = time.Second

// confirmCurrentEvery replaces it for one of many stores while that is not behind: each confirmation is a call to every voter.
const confirmCurrentEvery = 8 * time.Second

// reopenPause is how long a store rests after its disk has failed.
const reopenPause = time.Second

// ErrLostRecords is the [Store.Failure] of a log whose newest records are gone, after older ones were deleted in their favor.
// Any shard may lack any key then.
var ErrLostRecords = errors.New("the log has lost its newest records, which had replaced deleted ones")

// errReplaced ends a store that another process has opened, or whose node has another one.
var errReplaced = errors.New("another process has registered with this store")

// Store keeps a node's part of the data, and reaches the rest.
type Store struct {
	cfg      Config
	engine   atomic.Pointer[engine] // nil while the store takes no part
	order    writeOrder
	cursors  cursors
	failures failures
	faults   faultLedger
	waiters  waiters
	hook     durableHook
	buffers  chan struct{} // see [Store.ReserveBuffer]
	// failure is why the store is closed; see [Store.Failure].
	failure atomic.Pointer[error]
	// replayed counts the records of the log that the last opening has read. Each begins at 0, so failing ones make no progress.
	replayed atomic.Uint64
	// remains is set while a damaged store is a source of salvages, or has found that it cannot be one.
	remains atomic.Pointer[remains]
	status  repairStatus
	// saved has the replicas of a lost history that are in files already, while others could not be saved yet.
	saved map[replica.ID]bool
}

// New returns a store. It answers other nodes from now on.
func New(cfg Config) *Store {
	s := &Store{cfg: cfg, saved: map[replica.ID]bool{}, buffers: newBuffers(cfg.MemoryLimit), hook: newDurableHook()}
	cfg.Cluster.Handle(callReplicate, func(ctx context.Context, raw []byte) ([]byte, error) {
		e := s.engine.Load()
		if e == nil {
			return nil, errClosed()
		}
		return e.receive(ctx, raw)
	})
	cfg.Cluster.Handle(callKeys, s.serveKeys)
	callWatch.Serve(cfg.Cluster, s.serveWatch)
	callChanged.Serve(cfg.Cluster, s.serveChanged)
	callHolds.Serve(cfg.Cluster, s.holds)
	callLacks.Serve(cfg.Cluster, s.lacks)
	callPrepareSplit.Serve(cfg.Cluster, s.servePrepareSplit)
	callHold.Serve(cfg.Cluster, s.serveHold)
	cfg.Cluster.Handle(callFresh, s.serveFresh)
	cfg.Cluster.Handle(callMulti, s.serveMulti)
	callBehind.Serve(cfg.Cluster, s.serveBehind)
	callLoad.Serve(cfg.Cluster, s.serveLoad)
	callCountDurable.Serve(cfg.Cluster, s.serveCountDurable)
	callUsage.Serve(cfg.Cluster, s.serveUsage)
	callSlow.Serve(cfg.Cluster, s.serveSlow)
	callReadmit.Serve(cfg.Cluster, s.serveReadmit)
	callValue.Serve(cfg.Cluster, s.serveValue)
	callReplayed.Serve(cfg.Cluster, func(context.Context, rpc.None) (uint64, error) { return s.replayed.Load(), nil })
	callExtents.Serve(cfg.Cluster, s.serveExtents)
	cfg.Cluster.Handle(callFragment, s.serveFragment)
	cfg.Cluster.Handle(callMultiPage, s.serveMultiPage)
	callSalvage.Serve(cfg.Cluster, s.serveSalvage)
	callCopies.Serve(cfg.Cluster, s.serveCopies)
	cfg.Cluster.Handle(callFull, s.serveAnnouncement(func(d *diskSpace) *announcements { return &d.othersFull }))
	cfg.Cluster.Handle(callCritical, s.serveAnnouncement(func(d *diskSpace) *announcements { return &d.othersCritical }))
	cfg.Cluster.Handle(callSnapshot, s.serveSnapshot)
	cutServer{s}.register(cfg.Cluster)
	cfg.Cluster.Handle(callRestore, s.serveRestore)
	cfg.Cluster.Handle(callPull, s.servePull)
	callErase.Serve(cfg.Cluster, s.serveErase)
	callEraseKeys.Serve(cfg.Cluster, s.serveEraseKeys)
	callReshard.Serve(cfg.Cluster, s.serveReshard)
	cfg.Cluster.Handle(callServes, func(ctx context.Context, req []byte) ([]byte, error) {
		e := s.engine.Load()
		if e == nil || e.leaving.Load() {
			return nil, errClosed()
		}

		var answer []byte
		if !e.isChecked.Load() {
			answer = []byte(hasUnchecked)
		}
		if index, n := binary.Uvarint(req); n > 0 && e.isAsNewAs(index) {
			return answer, nil
		}
		return answer, e.follows(ctx)
	})
	return s
}

// isAsNewAs reports whether the node has the state of the leader that asks, and has confirmed a read not long ago.
func (e *engine) isAsNewAs(index uint64) bool {
	return e.cluster.State().Index() >= index && time.Since(time.Unix(0, e.confirmed.Load())) < confirmCurrentEvery
}

// follows returns an error if the node does not follow the cluster's state, as when its disk hangs: then this store can
// confirm no read.
func (e *engine) follows(ctx context.Context) error {
	now := time.Now()
	if now.Sub(time.Unix(0, e.confirmed.Load())) < confirmEvery {
		return nil
	}
	_, err := e.cluster.StrongState(ctx)
	if err == nil {
		e.confirmed.Store(now.UnixNano())
	}
	return err
}

// Serves reports whether the store of a node takes part, and will go on.
func (s *Store) Serves(ctx context.Context, node string) bool {
	return serving(ctx, s.cfg.Cluster, node)
}

// Probe is [Store.Serves] that also reports whether the store has responded that it is closed.
func (s *Store) Probe(ctx context.Context, node string) (serves, closed bool) {
	_, err := probe(ctx, s.cfg.Cluster, node)
	return err == nil, isClosed(err)
}

// isClosed reports whether a store has responded with [errClosed].
func isClosed(err error) bool {
	refusal, isRefusal := errors.AsType[*fsm.Error](err)
	return isRefusal && refusal.Message == closedMessage
}

func serving(ctx context.Context, c Cluster, node string) bool {
	_, err := probe(ctx, c, node)
	return err == nil
}

func probe(ctx context.Context, c Cluster, node string) (answer []byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()

	var index []byte
	if st := c.State(); st.Stores.Len() > maxFewStores {
		index = binary.AppendUvarint(nil, st.Index())
	}
	return c.CallData(ctx, node, callServes, index)
}

// HandOver has other stores lead the shards that this one leads, because its node stops. It returns when they do, or
// when ctx ends.
func (s *Store) HandOver(ctx context.Context) {
	e := s.engine.Load()
	if e == nil {
		return
	}
	e.leaving.Store(true)
	o := observer{e: e, bans: &e.tender.bans}
	for leads := true; leads; {
		if e.see(e.cluster.State()) != nil { // in the middle of a split, the store seems to lead nothing
			return
		}
		leads = false
		e.each(func(s *shard) {
			if !s.Leads() {
				return
			}
			if o.observe(e.seen.Load(), s, time.Now()).Successor() != 0 {
				leads = true
				e.tender.activate(s)
			}
		})
		if leads && !async.Sleep(ctx, tendEvery) {
			return
		}
	}
}

const closedMessage = "the store is still opening"

func errClosed() error {
	return fsm.Errorf(fsm.Unavailable, "", "", closedMessage).WithHint("try again in a moment")
}

// Run keeps the store open until ctx ends. When the disk fails, the store takes no part until it was
// opened again: nobody knows what the disk has.
func (s *Store) Run(ctx context.Context) {
	repairer := &repairer{Store: s, advisedAt: map[string]time.Time{}}
	for ctx.Err() == nil {
		err := s.serve(ctx, repairer)
		if err == nil || ctx.Err() != nil {
			async.Sleep(ctx, reopenPause)
			continue
		}

		s.failure.Store(&err)
		isRepairable := s.cfg.Directory != nil && (s.cfg.Directory.IsDamage(err) || errors.Is(err, ErrLostRecords))
		if !isRepairable {
			s.status.setAdvice("")
			s.cfg.Logger.Warn("reopening the store", "error", err)
		} else if repairer.repair(ctx, err) {
			s.failure.Store(nil)
			continue
		}
		async.Sleep(ctx, reopenPause)
	}
}

func (s *Store) serve(ctx context.Context, repairer *repairer) (err error) {
	s.replayed.Store(0)
	disk, err := repairer.openLog()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, disk.Close()) }()
	e, err := openEngine(s.cfg, s.hook, disk, &s.replayed)
	if err != nil {
		return err
	}
	defer e.values.Close()
	repairer.noteOpened()
	if err := e.attach(ctx, s.cfg.Incarnation); err != nil {
		return err
	}
	if err := repairer.beginNewEpochs(ctx, e); err != nil {
		return err
	}
	e.space.load = s.Load
	e.faults = &s.faults
	if err := s.checkHistory(ctx, e); err != nil {
		return err
	}
	defer s.hook.forget(func(replica.ID) bool { return true }) // the next opening notes the shards that it leads
	defer s.engine.Store(nil)
	return e.run(ctx, func() {
		s.engine.Store(e)
		s.failure.Store(nil)
		e.wg.Go(func() { e.readiness.trackPlacement(e.ctx, s) })
		e.wg.Go(func() { e.readiness.countSilence(e.ctx) })
	})
}

func newID() string {
	var b [12]byte
	_, _ = rand.Read(b[:]) // never fails
	return hex.EncodeToString(b[:])
}

// usualAnswerBytes is about the size of a follower's answer.
const usualAnswerBytes = 48

// receive takes the messages of another store, and answers when what they brought is on the disk.
func (e *engine) receive(ctx context.Context, raw []byte) ([]byte, error) {
	list, err := replica.ReadMessages(raw)
	if err != nil {
		return nil, err
	}
	seen := e.seen.Load().Revision()
	answers := make([]*replica.Message, len(list))
	onDisk := false
	for i, m := range list {
		s := e.shard(m.Shard())
		if s == nil || !m.FromLeader() {
			answers[i] = m.Refuse(seen)
			continue
		}
		s.mu.Lock()
		if e.space.refusesCopy(s) {
			answers[i] = m.Refuse(seen)
		} else {
			if !m.IsStreamed() { // a store that is left out for being slow gets new entries for ever
				e.readiness.noteCopying(s.Row())
			}
			e.eraser.noteMessage(s, m)
			answers[i] = s.Receive(m, seen)
			onDisk = onDisk || s.keyspace == nil || !s.keyspace.InMemory
		}
		s.mu.Unlock()
	}
	if onDisk {
		if err := e.writer.flush(ctx); err != nil {
			return nil, err
		}
	}
	b := make([]byte, 0, usualAnswerBytes*len(answers))
	for _, a := range answers {
		if s := e.shard(a.Shard()); s != nil {
			s.mu.Lock()
			s.Confirm(a)
			s.mu.Unlock()
		}
		b = replica.AppendMessage(b, a)
	}
	return b, nil
}
