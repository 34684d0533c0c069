// Package volumebackup carries the files of a group's volumes between the node that has them and the node that saves
// or restores a backup. Package volumecopy makes and reads the stream. See DESIGN.md.
package volumebackup

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/client/console"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/volumes"
)

// Cluster is what a service needs of the cluster.
type Cluster interface {
	// WaitIndex returns a state whose index is at least index.
	WaitIndex(ctx context.Context, index uint64) (*fsm.State, error)
	// HandleVolumeStreams registers the handler of the streams that other nodes open with DialVolumeStream.
	HandleVolumeStreams(serve func(net.Conn))
	DialVolumeStream(ctx context.Context, node string) (net.Conn, error)
}

// Volumes is what a service needs of its node's [volumes.Manager].
type Volumes interface {
	Store() *volumes.Store
	Trusted() (*fsm.State, bool)
	Pause(ctx context.Context, group string, limit time.Duration) (resume func() error, err error)
	LockToFill(ctx context.Context, id volumes.Identity) (unlock func(), err error)
	CopierOf(vs *fsm.VolumeSet) volumes.Copier
}

// Config is what a [Service] needs.
type Config struct {
	Node    string
	Cluster Cluster
	Volumes Volumes
}

// Service asks other nodes for files, and serves those of its own.
type Service struct {
	cfg Config

	life    context.Context
	end     context.CancelCauseFunc
	serving async.Group

	mu sync.Mutex
	// queues are by group, and exist while it has a request.
	queues map[string]*queue
}

// request is the first message of a stream. The rest is the console protocol: the files are standard output or input,
// and standard error has a newline for each second with progress, and at last a [result].
type request struct {
	// Restore is false for a save.
	Restore bool   `json:"restore,omitempty"`
	Group   string `json:"group"`
	// Index is that of the state which has the volumes on the node.
	Index   uint64             `json:"index"`
	Volumes []volumes.Identity `json:"volumes"`
	// Versions may have written the files of a save. A restore starts the first of them.
	Versions []fsm.Release `json:"versions,omitempty"`
}

type result struct {
	Paused time.Duration `json:"paused,omitempty"`
	// Empty names the saved volumes that have no data.
	Empty []string `json:"empty,omitempty"`
	// Dropped counts the owners and attributes that a restore could not set, and FirstDropped describes one.
	Dropped      int    `json:"dropped,omitempty"`
	FirstDropped string `json:"firstDropped,omitempty"`
}

// New returns a service that responds to other nodes.
func New(cfg Config) *Service {
	s := &Service{cfg: cfg, queues: map[string]*queue{}}
	s.life, s.end = context.WithCancelCause(context.Background())

	cfg.Cluster.HandleVolumeStreams(s.accept)
	return s
}

// Close fails the saves and restores of this node's volumes, and waits for their end.
func (s *Service) Close() {
	s.end(console.ErrShutdown(s.cfg.Node))
	s.serving.Wait()
}
