package node

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/artifact"
	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cluster/lostlog"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/cmd/node/credentials"
	"github.com/pacelinehq/paceline/durablekeys/keyservice"
	"github.com/pacelinehq/paceline/durablekeys/turnhistory"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/keyvalue/resp"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/monitoring/audit"
	"github.com/pacelinehq/paceline/monitoring/conditions"
	"github.com/pacelinehq/paceline/monitoring/nodereport"
	"github.com/pacelinehq/paceline/routing/internalport"
	"github.com/pacelinehq/paceline/routing/proxy"
	"github.com/pacelinehq/paceline/routing/sampler"
	"github.com/pacelinehq/paceline/scaling/agent"
	"github.com/pacelinehq/paceline/scaling/driver/process"
)

// Node is one running `paceline agent`. It wires the features, and takes them through the phases of its start and stop.
type Node struct {
	cfg     config.Config
	env     Environment
	log     *slog.Logger
	reg     *prometheus.Registry
	row     fsm.Node // what the node registers
	created time.Time

	components components
	loops      loops
	failed     failure
	started    gate
	// cancelStart returns when the work has started, or never will. Every way to stop calls it first.
	cancelStart func()

	// These are the parts that later ones are made from, or that the program asks for.
	cluster      *cluster.Cluster
	remote       remotes
	certs        *credentials.Certificates
	access       *credentials.Access
	membership   *membership
	registration *registration
	instability  nodereport.Instability
	lostLogs     *lostlog.Dir
	pastTurns    *turnhistory.History
	drivers      drivers
	sampler      *sampler.Sampler
	volumes      *nodeVolumes
	agent        *agent.Agent
	monitor      *conditions.Monitor
	diagnostics  *diagnostics

	// These are nil without a directory.
	trail     *audit.Trail
	artifacts *artifact.Store
	store     *store.Store
	commands  *resp.Commands // of clients of Redis
	keys      *keyservice.Service

	// These are nil without the API.
	api      *apiServer
	proxy    *proxy.Proxy
	internal *internalport.Ports

	handover handover
}

// New makes a node. It opens its data directory and listens on its API
// address; Start does the rest. When it fails nothing is left open.
func New(cfg config.Config, env Environment) (_ *Node, err error) {
	if err := cfg.Normalise(); err != nil {
		return nil, err
	}
	base := cfg.Logger // without the name, for the cluster, which adds it itself
	if base == nil {
		if base, err = cfg.NewLogger(); err != nil {
			return nil, err
		}
	}

	n := &Node{cfg: cfg, env: env, log: base.With("node", cfg.Name), reg: prometheus.NewRegistry(), failed: make(failure, 1), created: time.Now()}
	n.started, n.cancelStart = make(gate), func() {}
	n.components.add(component{name: "loops", on: hooks{cancelLoops: n.loops.end, awaitLoops: n.loops.await}})

	newCluster := func() error { return n.newCluster(base) }
	for _, build := range []func() error{
		n.newAddressKeeper, n.listenAPI, n.openLostLogs, newCluster, n.newStore, n.newDurableKeys, n.newDrivers, n.newArtifacts, n.newProxy,
		n.newSampler, n.newMembership, n.newDNS, n.newRedis, n.listenAdded, n.newVolumes, n.newAgent, n.newConditions, n.serveRemotes,
		n.scheduleKeys, n.newDiagnostics, n.newNotifications, n.newACME, n.newCron, n.newBackups, n.newNodePools, n.newAPI,
	} {
		if err := build(); err != nil {
			n.close()
			return nil, err
		}
	}

	var checks []conditions.Check
	for _, c := range n.components.list {
		n.reg.MustRegister(c.metrics...)
		checks = append(checks, c.checks...)
	}
	n.monitor = conditions.NewMonitor(n.cluster.Now, n.log, checks...)
	return n, nil
}

// Start joins the cluster, and begins to work once the node has [fsm.OldestLevel]. It returns at once, or in a takeover
// when the node has caught up; what goes wrong later arrives at Failed. When it fails nothing is left open.
func (n *Node) Start(ctx context.Context) error {
	run := n.loops.begin(ctx)
	if err := n.cluster.Start(ctx); err != nil {
		n.components.run(ctx, cancelLoops)
		n.close()
		return err
	}
	if n.env.isOnMachine() {
		n.instability.NoteStart(n.cfg.DataDir, n.log)
	}
	n.statusView().logInsecure(ctx, n.log)

	n.components.run(run, observe)
	if n.env.Takeover == nil {
		n.startAtLevel(run)
	} else if err := n.takeOver(ctx, run); err != nil {
		n.components.run(ctx, cancelLoops, awaitLoops, noteShutdown)
		n.close()
		return err
	}
	n.components.run(run, serveAPI)
	return nil
}

// startAtLevel starts the node's work now if it has the level, and otherwise when the level arrives.
func (n *Node) startAtLevel(run context.Context) {
	n.cancelStart = n.cluster.OnLevel(func() {
		n.components.run(run, openStore, serve, register)
		n.started.open()
	})
}

// HasStarted reports whether the node has begun its work. Until then, its proxy, store and Redis ports do not run.
func (n *Node) HasStarted() bool { return n.started.isOpen() }

// Failed yields the error that the node cannot go on after, or nil when it
// has left the cluster and there is nothing to go on with.
func (n *Node) Failed() <-chan error { return n.failed }

// ErrRestart is a failure after which [Node.Restart] goes on.
var ErrRestart = cluster.ErrRestart

// restartTimeout bounds the orderly end of a node that starts again.
const restartTimeout = 5 * time.Second

// Restart ends the node, which has failed with [ErrRestart], and returns
// one that was started in its place. Its instances go on running.
func (n *Node) Restart(ctx context.Context) (*Node, error) {
	cfg := n.cfg
	end, cancel := context.WithTimeout(ctx, restartTimeout)
	defer cancel()
	if err := n.Stop(end); err != nil {
		n.log.Warn("the node did not shut down gracefully", "err", err)
	}
	env := n.env
	env.Takeover = nil
	if n.cluster.DiskFailure() != nil {
		env.diskRestartDelay = nextDiskRestartDelay(env.diskRestartDelay, time.Since(n.created))
	}
	next, err := New(cfg, env)
	if err != nil {
		return nil, err
	}
	if err := next.Start(ctx); err != nil {
		return nil, err
	}
	return next, nil
}

// diskRestarts spaces out the restarts on a disk that fails again after each, because every one interrupts the proxy.
var diskRestarts = async.Backoff{First: 30 * time.Second, Max: 10 * time.Minute}

// diskForgiven is the time after which a node's failure does not count as a repetition.
const diskForgiven = time.Hour

// nextDiskRestartDelay returns how long a node waits after a failure of its disk, if its predecessor has had one at an age.
func nextDiskRestartDelay(last, age time.Duration) time.Duration {
	if last == 0 || age > diskForgiven {
		return diskRestarts.First
	}
	return diskRestarts.Next(last)
}

// Prioritise gives this process CPU time before its instances, where it may.
func Prioritise() error { return process.Prioritise() }

// Reload reads the token file and the certificates of the API and the traffic port again.
func (n *Node) Reload() error {
	if n.api == nil {
		return nil
	}
	return errors.Join(n.api.Reload(), n.certs.Load(), n.certs.LoadTraffic())
}

// Cluster is the node's view of the cluster, for tests and the simulation.
func (n *Node) Cluster() *cluster.Cluster { return n.cluster }

// API is the address that the API listens on.
func (n *Node) API() string { return n.cfg.APIAddr }

// KeysPort is the port at which instances reach their durable keys.
func (n *Node) KeysPort() int { return n.cfg.KeysPort }
