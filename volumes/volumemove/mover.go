// Package volumemove carries out the moves of volumes that the replicated state asks for. The target node pulls
// the files and proposes each step; the source serves them, and lets its instance run again if the target falls silent.
package volumemove

import (
	"cmp"
	"context"
	"log/slog"
	"sync"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/volumes"
	"github.com/pacelinehq/paceline/volumes/volumecopy"
)

// maxIncoming is how many moves a node receives at a time. Further ones wait.
const maxIncoming = 4

// Cluster is what a mover needs of the cluster.
type Cluster interface {
	fsm.Cluster
	// CallFiles calls a method that another node has given to Handle.
	CallFiles(ctx context.Context, node, method string, request []byte) ([]byte, error)
	Handle(method string, h func(ctx context.Context, request []byte) ([]byte, error))
}

// Volumes is what a mover needs of its node's [volumes.Manager].
type Volumes interface {
	Store() *volumes.Store
	Trusted() (*fsm.State, bool)
	LockIdle(ctx context.Context, group string) (unlock func(), err error)
	LockDirectory(ctx context.Context, id volumes.Identity) (unlock func(), err error)
	Prefetch(ctx context.Context, group string, r fsm.Release) error
	CopierOf(vs *fsm.VolumeSet) volumes.Copier
	ListClosed(ctx context.Context, ids ...volumes.Identity)
	SetProgress(group string, p client.VolumeProgress)
}

// Config is what a [Mover] is told.
type Config struct {
	Node    string
	Cluster Cluster
	Volumes Volumes
	// Free returns what is free on the disk of the volumes; nil asks the file system.
	Free   func() (volumecopy.Space, error)
	Logger *slog.Logger
}

// Mover is one node's part in all moves. It has goroutines only during a move, and relies on
// [Mover.Reconcile] being called.
type Mover struct {
	cfg Config
	log *slog.Logger

	life   context.Context
	cancel context.CancelFunc
	work   async.Group
	// slots has an element for each move that is being received.
	slots chan struct{}

	mu      sync.Mutex
	sources map[moveID]*source
	targets map[moveID]*target
}

// moveID identifies a move through all its attempts.
type moveID struct {
	group      string
	generation int64
}

// New returns a mover that responds to other nodes.
func New(cfg Config) *Mover {
	log := cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	m := &Mover{
		cfg: cfg, log: log.With("part", "volume move"), slots: make(chan struct{}, maxIncoming),
		sources: map[moveID]*source{}, targets: map[moveID]*target{},
	}
	m.life, m.cancel = context.WithCancel(fsm.WithActor(context.Background(), "node "+cfg.Node))

	cfg.Cluster.Handle(methodBegin, m.serveBegin)
	cfg.Cluster.Handle(methodCopy, m.serveCopy)
	return m
}

// Close ends the mover's work and waits for it. Another process resumes the moves.
func (m *Mover) Close() {
	m.cancel()
	m.work.Wait()
}

// Reconcile starts this node's part in the moves of the state, and returns at once.
func (m *Mover) Reconcile() {
	s, trusted := m.cfg.Volumes.Trusted()
	if !trusted {
		return
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	for _, vs := range s.VolumeSets.All() {
		if vs.Move == nil || vs.Move.Phase == fsm.MoveFailed {
			continue
		}

		id := moveID{group: vs.Group, generation: vs.Move.Generation}
		switch {
		case vs.Node == m.cfg.Node && m.sources[id] == nil:
			m.start(m.sources, id, newSource(m, id, vs))
		case vs.Move.To == m.cfg.Node && m.targets[id] == nil:
			m.start(m.targets, id, newTarget(m, id, vs))
		}
	}
}

// start runs a part, and lists it for as long. The caller holds the mutex.
func (m *Mover) start[P interface{ run(context.Context) }](parts map[moveID]P, id moveID, part P) {
	parts[id] = part
	m.work.Go(func() {
		part.run(m.life)

		m.mu.Lock()
		delete(parts, id)
		m.mu.Unlock()

		m.Reconcile() // a failed move may have been resumed meanwhile
	})
}
