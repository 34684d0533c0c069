// Package backup saves and restores the whole of a cluster: its state, artifacts, keys, and the files or dumps of its volumes.
// It runs on the node that gets the request. Package archive has the file format.
package backup

import (
	"context"
	"io"
	"log/slog"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/client/console"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

// callTimeout bounds one read or write of the cluster's state.
const callTimeout = 30 * time.Second

// Cluster is what backups need of the cluster.
type Cluster interface {
	fsm.Cluster
	Now() time.Time
	StrongState(ctx context.Context) (*fsm.State, error)
	// StateToSave returns what a snapshot has of a state.
	StateToSave(ctx context.Context, s *fsm.State) (*fsm.State, error)
	// RestoreState stages a state, and proposes the command that commit returns.
	RestoreState(ctx context.Context, s *fsm.State, recoveryKey string, commit func(fsm.CommitRestore) fsm.Command) (fsm.Result, error)
	OpenSecret(ctx context.Context, s *fsm.Secret) ([]byte, error)
	SealSecret(ctx context.Context, name string, value []byte) (fsm.PutSecret, error)
	// OpenSavedSecret opens a secret with the keys that a saved state has, and does not keep them.
	OpenSavedSecret(saved *fsm.State, recoveryKey string, s *fsm.Secret) ([]byte, error)
}

// Artifacts keeps uploaded programs.
type Artifacts interface {
	Read(ctx context.Context, a *fsm.Artifact) (io.ReadCloser, error)
	Upload(ctx context.Context, digest, name string, size int64, body io.Reader) (*fsm.Artifact, error)
}

// Consoles runs commands inside instances.
type Consoles interface {
	OpenConsole(ctx context.Context, i *fsm.Instance, index uint64, req console.Request) (*console.Conn, error)
}

// Volumes reaches the volumes of all nodes.
type Volumes interface {
	// Sync returns once a group's volumes would survive a power cut. It fails if their node has restarted since n was
	// read.
	Sync(ctx context.Context, n *fsm.Node, group, loadID string) error
	// Volumes returns what the nodes that respond have on their disks.
	Volumes(ctx context.Context) (found []client.NodeVolumes, silent []string)
}

// Files carries the files of a group's volumes from and to their node. A call of w or r may outlast a method.
type Files interface {
	// SaveFiles writes those of the volumes that saved has, as of one moment. now says where they are.
	SaveFiles(ctx context.Context, w io.Writer, saved, now *fsm.State, group string) (paused time.Duration, empty []string, err error)
	// RestoreFiles fills the volumes that await files in st, and returns when they are whole and synced. dropped
	// describes the owners and attributes that could not be set.
	RestoreFiles(ctx context.Context, r io.Reader, st *fsm.State, group string) (dropped string, err error)
}

// Config is what a [Service] needs.
type Config struct {
	Node      string
	Cluster   Cluster
	Store     *store.Store
	Artifacts Artifacts
	Consoles  Consoles
	Volumes   Volumes
	Files     Files
	// SpoolDir holds the file during a restore, and Free returns the free bytes of its disk.
	SpoolDir string
	Free     func() (int64, error)
	Log      *slog.Logger
}

// Service saves and restores backups on one node.
type Service struct{ cfg Config }

// New returns the service of a node.
func New(cfg Config) *Service { return &Service{cfg: cfg} }

// currentState returns a strong state, within the time of one call.
func (s *Service) currentState(ctx context.Context) (*fsm.State, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	return s.cfg.Cluster.StrongState(ctx)
}

// propose makes one of the many writes of a request, so it cannot have the request's ID.
func (s *Service) propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
	ctx, cancel := context.WithTimeout(fsm.WithRequestID(ctx, ""), callTimeout)
	defer cancel()
	return s.cfg.Cluster.Propose(ctx, cmd)
}

// reporter takes the progress of a backup or a restore. It may be nil.
type reporter func(client.BackupProgress)

func (r reporter) report(verb string, p client.BackupPart) {
	if r != nil {
		r(client.BackupProgress{Step: verb + " " + p.Name, Keys: p.Keys, Bytes: p.Bytes})
	}
}
