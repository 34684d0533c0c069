package volumes

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/scaling/driver"
)

const (
	// proposeTimeout bounds one attempt to report.
	proposeTimeout = 10 * time.Second
)

// taskBackoff is the pause between the attempts of a task.
var taskBackoff = async.Backoff{First: 250 * time.Millisecond, Max: 30 * time.Second}

// Config is what a [Manager] is told.
type Config struct {
	// Node and Incarnation are those of this process's registration.
	Node        string
	Incarnation uint64
	Cluster     fsm.Cluster
	Store       *Store
	Drivers     []driver.Driver
	// Prefetch brings the image or the artifact of a release to this node.
	Prefetch func(ctx context.Context, group string, r fsm.Release) error
	// Survey returns the directories of the nodes that respond. Without it, only this node's are looked at.
	Survey func(ctx context.Context) []client.NodeVolumes
	// FreeBytes returns the free space on the file system of a directory. It may be nil.
	FreeBytes func(dir string) (int64, error)
	// NeedsHelpers says that this process may not read the files of other users, so that containers have to copy them.
	NeedsHelpers bool
	Logger       *slog.Logger
}

// Manager makes the directories of a node follow the state, and lets instances use them. It has
// goroutines only while it has work, and relies on [Manager.Reconcile] being called.
type Manager struct {
	cfg   Config
	store *Store
	log   *slog.Logger

	life   context.Context
	cancel context.CancelFunc
	work   async.Group
	// changed fires when the state or a directory may have changed, unlocked when a lock was released.
	changed, unlocked async.Signal
	sizes             sizes
	pauseGates        pauseGates
	unconfinedWarning sync.Once
	socketCleanup     sync.Once
	// inherited has the sets of the first trusted state, by group. The first pass writes it, before any task starts.
	inherited map[string]*fsm.VolumeSet
	hasPassed atomic.Bool

	mu sync.Mutex
	// reconciling says that a goroutine makes passes, and dirty that it must make another.
	reconciling, dirty bool
	tasks              map[string]*task
	locked             map[string]bool                  // by group
	progress           map[string]client.VolumeProgress // by group
}

// NewManager returns a manager that has not touched the disk.
func NewManager(cfg Config) *Manager {
	log := cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	m := &Manager{
		cfg: cfg, store: cfg.Store, log: log.With("part", "volumes"),
		tasks: map[string]*task{}, locked: map[string]bool{}, progress: map[string]client.VolumeProgress{},
	}
	m.life, m.cancel = context.WithCancel(context.Background())
	return m
}

// Close ends the manager's work and waits for it.
func (m *Manager) Close() {
	m.cancel()
	m.work.Wait()
}

// Store returns the manager's directories.
func (m *Manager) Store() *Store { return m.store }

// Trusted returns the node's state, and whether it shows this process's registration. Only then
// is it newer than all that earlier processes of the node have done, and may be acted on.
func (m *Manager) Trusted() (*fsm.State, bool) {
	s := m.cfg.Cluster.State()
	n, isMember := s.Nodes.Get(m.cfg.Node)
	return s, isMember && n.Incarnation == m.cfg.Incarnation
}

// Prefetch brings the image or the artifact of a release to this node.
func (m *Manager) Prefetch(ctx context.Context, group string, r fsm.Release) error {
	return m.cfg.Prefetch(ctx, group, r)
}

// InstanceOwner returns the user as which a driver runs instances with volumes. ok is false if the
// node lacks the driver, or each image has its own user.
func (m *Manager) InstanceOwner(driverName string) (uid, gid int, ok bool) {
	d := m.driver(driverName)
	if d == nil {
		return 0, 0, false
	}
	return d.VolumeOwner()
}

// driver returns the driver with a name, or nil if the node has none that supports volumes.
func (m *Manager) driver(name string) driver.VolumeDriver {
	for _, d := range m.cfg.Drivers {
		if d.Name() == name {
			supporting, _ := d.(driver.VolumeDriver)
			return supporting
		}
	}
	return nil
}

// enabledDrivers returns the names of the drivers that support volumes.
func (m *Manager) enabledDrivers() (names []string) {
	for _, d := range m.cfg.Drivers {
		if !m.lacksDriver(d.Name()) {
			names = append(names, d.Name())
		}
	}
	return names
}

// SetProgress publishes how far the move of a group to this node is. It is dropped with the move.
func (m *Manager) SetProgress(group string, p client.VolumeProgress) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.progress[group] = p
}

func (m *Manager) propose(ctx context.Context, c fsm.Command) error {
	ctx, cancel := context.WithTimeout(fsm.WithActor(ctx, "node "+m.cfg.Node), proposeTimeout)
	defer cancel()

	_, err := m.cfg.Cluster.Propose(ctx, c)
	return err
}

func (m *Manager) report(ctx context.Context, reports ...fsm.VolumeReport) error {
	return m.propose(ctx, fsm.ReportVolumes{Node: m.cfg.Node, NodeIncarnation: m.cfg.Incarnation, Reports: reports})
}

func reportOf(id Identity) fsm.VolumeReport {
	return fsm.VolumeReport{Group: id.Group, ID: id.ID, Generation: id.Generation}
}
