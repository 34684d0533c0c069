package history

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/zeebo/xxh3"
	"go.etcd.io/bbolt"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

const (
	defaultMaxBytes = 4 << 30
	// reserve is the free space that the history leaves to the Raft log.
	reserve = 256 << 20
	// maxPending bounds the rows that wait for a slow disk, to about 100 MB.
	maxPending = 70_000
	// settle is how long after the end of a minute its last evaluation has normally arrived.
	settle = 2 * time.Second
)

// Cluster is what a store needs of the cluster.
type Cluster interface {
	fsm.Cluster
	// Now is the cluster's time.
	Now() time.Time
	// Confirmed reports whether this node has caught up with a leader since it started.
	Confirmed() bool
	// Stale is the age of this node's state.
	Stale() time.Duration
}

// Peers reaches the stores of other nodes.
type Peers interface {
	// AskHistory returns what [Store.Serve] of a node answers.
	AskHistory(ctx context.Context, node string, request []byte) ([]byte, error)
}

// Config configures a [Store].
type Config struct {
	// Dir is the directory of its file, Node the name of this node.
	Dir, Node string
	Cluster   Cluster
	Peers     Peers
	// MaxBytes bounds the rows; 0 means 4 GiB.
	MaxBytes uint64
	// Free tells the free bytes of the disk; nil if they are not known.
	Free func() (int64, error)
	// Log and Registerer may be nil.
	Log        *slog.Logger
	Registerer prometheus.Registerer
}

// Store is the history on one node. It is safe for concurrent use.
type Store struct {
	cfg     Config
	file    file
	metrics metrics
	filler  filler

	flushing sync.Mutex // makes a reader wait for rows that are on their way to the file
	mu       sync.Mutex // never held during I/O
	pending  batch
	dropped  bool // rows were lost, and no reader has asked for a pass since

	// fedUntil is the second up to which forecasts have read. A change of an
	// earlier minute raises the revision of its series, which some series share.
	fedUntil  atomic.Int64
	revisions [4096]atomic.Uint32
	revised   async.Signal
}

// New returns a store. It does not touch the disk: a node starts even if its history cannot.
func New(cfg Config) *Store {
	cfg.MaxBytes = cmp.Or(cfg.MaxBytes, defaultMaxBytes)
	cfg.Log = cmp.Or(cfg.Log, slog.New(slog.DiscardHandler))
	s := &Store{cfg: cfg, file: file{path: filepath.Join(cfg.Dir, "history.db")}, metrics: newMetrics(cfg.Registerer), pending: newBatch()}
	s.filler.store = s
	s.filler.noteGap()
	return s
}

// Run records, writes and fills gaps until ctx ends. Then it closes the file.
func (s *Store) Run(ctx context.Context) {
	var loops sync.WaitGroup
	r := recorder{store: s, sums: map[string]sum{}}
	loops.Go(func() { r.watch(ctx) })
	loops.Go(func() { r.sampleUsage(ctx) })
	loops.Go(func() { s.filler.run(ctx) })
	for async.Sleep(ctx, s.untilNext(time.Minute, settle)) {
		s.flush()
	}
	loops.Wait()
	s.flush()
	if err := s.file.close(); err != nil {
		s.cfg.Log.Warn("cannot close scaling history", "error", err)
	}
}

// untilNext returns the time until the cluster's clock is an offset past a multiple of every.
func (s *Store) untilNext(every, offset time.Duration) time.Duration {
	now := s.cfg.Cluster.Now().Add(-offset)
	return now.Truncate(every).Add(every).Sub(now)
}

// hold adds to the rows of the next write, unless too many wait.
func (s *Store) hold(add func(batch)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pending.len() >= maxPending {
		s.metrics.failures.WithLabelValues("overflow").Inc()
		s.dropped = true
		return
	}
	add(s.pending)
}

// flush writes the rows that wait, and logs a failure.
func (s *Store) flush() {
	if err := s.writePending(); err != nil {
		s.cfg.Log.Warn("cannot write scaling history; the gap will be filled from other nodes", "error", err)
	}
}

// writePending writes the rows that wait. If the disk refuses them, the changes
// of size wait for the next write, because no other node may have them.
func (s *Store) writePending() error {
	s.flushing.Lock()
	defer s.flushing.Unlock()
	s.mu.Lock()
	b := s.pending
	s.pending = newBatch()
	s.mu.Unlock()
	err := s.write(b)
	if err != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.dropped = true
		for a, value := range b.decisions {
			if a.Tier == changesTier && s.pending.len() < maxPending {
				s.pending.decisions[a] = value
			}
		}
	}
	return err
}

// lastGap returns the request for a pass that a reader must wait for. It makes a new one if rows were dropped.
func (s *Store) lastGap() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dropped {
		s.dropped = false
		s.filler.noteGap()
	}
	return s.filler.gap.Load()
}

// write merges a batch into the file, all or nothing, and drops what is too old or too much.
func (s *Store) write(b batch) error {
	if b.len() == 0 {
		return nil
	}
	defer prometheus.NewTimer(s.metrics.writes).ObserveDuration()
	byKey := func(a, b address) int { return cmp.Compare(a.key, b.key) } // bbolt inserts slowly out of order
	return s.transact((*bbolt.DB).Update, func(t txn) error {
		if err := s.checkSpace(); err != nil {
			return err
		}
		for _, a := range slices.SortedFunc(maps.Keys(b.blocks), byKey) {
			if err := s.mergeBlock(t, a, b.blocks[a]); err != nil {
				return err
			}
		}
		for _, a := range slices.SortedFunc(maps.Keys(b.decisions), byKey) {
			// Two versions may encode a decision differently; all nodes choose the same bytes.
			if value := b.decisions[a]; bytes.Compare(value, t.get(a.name(), []byte(a.key))) > 0 {
				if err := t.put(a, value); err != nil {
					return err
				}
			}
		}
		for of := range tierCount {
			left, err := t.trim(of, s.cfg.Cluster.Now(), s.cfg.MaxBytes/100*tiers[of].percent)
			if err != nil {
				return err
			}
			s.metrics.bytes.WithLabelValues(tiers[of].name).Set(float64(left))
		}
		return nil
	})
}

func (s *Store) checkSpace() error {
	if s.cfg.Free == nil {
		return nil
	}
	if free, err := s.cfg.Free(); err == nil && free < reserve {
		return fmt.Errorf("the disk has %d MiB free, and the last %d MiB are reserved for the Raft log", free>>20, reserve>>20)
	}
	return nil
}

// mergeBlock stores the better cells of a block, and what follows from them for the coarser tiers.
func (s *Store) mergeBlock(t txn, a address, incoming *block) error {
	var b block
	if !b.decode(t.get(a.name(), []byte(a.key))) {
		return errDamaged
	}
	first := b.merge(incoming)
	if first < 0 {
		return nil
	}
	if a.Tier == minuteTier && a.Start+int64(first)*a.Tier.step() < s.fedUntil.Load() {
		s.revisionOf(a.key).Add(1)
		s.revised.Fire()
	}
	if err := t.put(a, b.encode()); err != nil {
		return err
	}
	if a.Tier == fineTier || a.Tier == minuteTier && strings.HasSuffix(a.key, usageSeries) {
		p, coarse := b.coarsen(a.period, a.Tier+1)
		return s.mergeBlock(t, address{p, a.key}, coarse)
	}
	return nil
}

func (s *Store) revisionOf(series string) *atomic.Uint32 {
	return &s.revisions[xxh3.HashString(series)%uint64(len(s.revisions))]
}

func (s *Store) view(do func(txn) error) error { return s.transact((*bbolt.DB).View, do) }

// transact turns a failure of the file into an error for a client.
func (s *Store) transact(how access, do func(txn) error) error {
	err := s.file.transact(how, do)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, errDamaged):
		s.cfg.Log.Error("scaling history is corrupt; moving it aside and fetching it from other nodes", "file", s.file.path, "error", err)
		s.metrics.failures.WithLabelValues("damage").Inc()
		s.filler.noteGap()
	default:
		s.metrics.failures.WithLabelValues("disk").Inc()
	}
	return s.unavailable(err)
}

func (s *Store) unavailable(err error) error {
	return fsm.Errorf(fsm.Unavailable, "node", s.cfg.Node, "cannot access its scaling history: %v", err).WithHint("try another node")
}
