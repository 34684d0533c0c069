package upgrade

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/sys/socket"
)

// closeTimeout bounds the wait of a node that stops for its old proxies, which give their requests 10 s.
const closeTimeout = 12 * time.Second

// Process is one process of `paceline agent`. Only Node and Reload may be called concurrently.
type Process struct {
	cfg         config.Config // as given
	settings    settings
	keysAddr    string
	path        string // of the installed binary
	log         *slog.Logger
	predecessor *Predecessor // nil unless this process takes over
	sockets     *socket.Set

	node atomic.Pointer[node.Node]
	// hasYielded is set while that node has no data directory.
	hasYielded atomic.Bool
	reloading  sync.Mutex

	control  *http.Server
	listener net.Listener
	calls    chan *Call
	// isBusy is set from the moment a call is accepted until the next may be, and isClosing when old proxies are to stop.
	isBusy, isClosing atomic.Bool

	// old are the proxies that the node has replaced, in any process. retirees are the goroutines of those in this one,
	// and last is the one whose successor is another process.
	old      oldProxies
	retirees sync.WaitGroup
	last     atomic.Pointer[retiree]
	own      sync.Map // of *retiree, until it has ended
}

// NewProcess returns this process. The configuration must have a logger, and predecessor is nil at an ordinary start.
func NewProcess(cfg config.Config, predecessor *Predecessor) *Process {
	p := &Process{
		cfg: cfg, path: config.InstalledPath(), log: cfg.Logger.With("part", "upgrade"), predecessor: predecessor,
		sockets: socket.NewSet(nil), calls: make(chan *Call, 1), old: oldProxies{reports: map[string]notedReport{}},
	}
	p.control = p.newControlServer()
	return p
}

// readSettings checks a configuration, and touches nothing.
func (p *Process) readSettings(cfg config.Config) error {
	err := cfg.Normalise()
	p.settings = settings{Name: cfg.Name, DataDir: cfg.DataDir, LogStore: cfg.LogStore, ClusterKeyFile: cfg.ClusterKeyFile}
	p.keysAddr = net.JoinHostPort(cfg.InternalAddr, strconv.Itoa(cfg.KeysPort))
	return err
}

// Node returns the node, or nil before Start.
func (p *Process) Node() *node.Node { return p.node.Load() }

// Calls yields the requests for [Process.Upgrade].
func (p *Process) Calls() <-chan *Call { return p.calls }

// Start starts the node. In a takeover it returns when the predecessor has retired.
func (p *Process) Start(ctx context.Context, cfg config.Config) error {
	if err := p.readSettings(cfg); err != nil {
		return err
	}
	env := node.Environment{Sockets: p.sockets, Predecessors: p.old.usage, Collectors: p.old.collectors()}
	if p.predecessor != nil {
		return p.takeOver(ctx, cfg, env)
	}

	// The control socket opens after the API, and a node that is ready must accept an upgrade.
	var isStarting atomic.Bool
	isStarting.Store(true)
	defer isStarting.Store(false)
	env.IsStarting = isStarting.Load

	n, err := node.New(cfg, env)
	if err != nil {
		return err
	}
	if err := n.Start(ctx); err != nil {
		return err
	}
	p.node.Store(n)

	if err := p.listen(); err != nil && !errors.Is(err, errors.ErrUnsupported) {
		p.log.Warn("cannot open the control socket; an upgrade needs a restart", "err", err)
	}
	_ = notify("READY=1") // systemd has its own timeout
	return nil
}

// Restart replaces a node that has failed with [node.ErrRestart].
func (p *Process) Restart(ctx context.Context) error {
	n, err := p.Node().Restart(ctx)
	if err != nil {
		return err
	}
	p.node.Store(n)
	p.reloadAgain()
	return nil
}

// Reload has the node read its token file and certificates again.
func (p *Process) Reload() error {
	p.reloading.Lock()
	defer p.reloading.Unlock()
	return p.Node().Reload()
}

// reloadAgain is for a node that has replaced another, to which a SIGHUP may have gone meanwhile.
func (p *Process) reloadAgain() {
	if err := p.Reload(); err != nil {
		p.log.Warn("cannot reload a file, keeping its previous content", "err", err)
	}
}

// Stopping refuses further upgrades, and tells systemd that the service stops.
func (p *Process) Stopping() {
	p.isBusy.Store(true)
	_ = notify("STOPPING=1") // it notices the exit anyway
}

// Close shuts the node's old proxies down and closes the control socket. A process that has
// been replaced leaves both to its successor.
func (p *Process) Close() {
	p.isBusy.Store(true)
	if p.last.Load() == nil && p.listener != nil {
		p.isClosing.Store(true)
		ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
		defer cancel()
		for p.old.count() > 0 && async.Sleep(ctx, pollEvery) {
		}
		_ = os.Remove(filepath.Join(p.settings.DataDir, socketFile))
	}
	p.closeControl()
}

// closeControl lets the responses under way finish.
func (p *Process) closeControl() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	if p.control.Shutdown(ctx) != nil {
		_ = p.control.Close()
	}
}

// refusal is the error of an upgrade that has changed nothing.
func (p *Process) refusal(format string, args ...any) *fsm.Error {
	return fsm.Errorf(fsm.Conflict, "node", p.settings.Name, format, args...)
}
