package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oklog/ulid/v2"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/pacelinehq/paceline/artifact"
	"github.com/pacelinehq/paceline/backup"
	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cluster/safeguard"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/cmd/node/credentials"
	"github.com/pacelinehq/paceline/cmd/node/remote"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/keymetrics"
	"github.com/pacelinehq/paceline/durablekeys/listeners"
	"github.com/pacelinehq/paceline/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/durablekeys/turnhistory"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/internal/sys/socket"
	"github.com/pacelinehq/paceline/keyvalue/job"
	"github.com/pacelinehq/paceline/keyvalue/lostlog"
	"github.com/pacelinehq/paceline/keyvalue/resp"
	"github.com/pacelinehq/paceline/keyvalue/setaside"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/monitoring/audit"
	"github.com/pacelinehq/paceline/monitoring/conditions"
	"github.com/pacelinehq/paceline/routing/accesslog"
	"github.com/pacelinehq/paceline/routing/cert/certstore"
	"github.com/pacelinehq/paceline/routing/hostnames"
	"github.com/pacelinehq/paceline/routing/oldproxy"
	"github.com/pacelinehq/paceline/routing/portstream"
	"github.com/pacelinehq/paceline/routing/proxy"
	"github.com/pacelinehq/paceline/routing/session"
	"github.com/pacelinehq/paceline/scaling"
	"github.com/pacelinehq/paceline/scaling/agent"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/docker"
	"github.com/pacelinehq/paceline/scaling/driver/process"
	"github.com/pacelinehq/paceline/scaling/history"
	"github.com/pacelinehq/paceline/sharding"
	"github.com/pacelinehq/paceline/volumes"
	"github.com/pacelinehq/paceline/volumes/volumebackup"
	"github.com/pacelinehq/paceline/volumes/volumemove"
)

// Environment replaces what a node has from its machine. The simulation sets
// all of it; the zero value is the real machine.
type Environment struct {
	Network cluster.Network
	Storage cluster.Storage
	// OpenStore opens the log with this node's part of the keyspaces' data. With a Storage of its own
	// a node has none unless this is set.
	OpenStore func() (store.Log, error)
	// StoreDirectory holds that log. Without it, a damaged one is not replaced.
	StoreDirectory store.Directory
	// SetAsideDir is where replicas are saved before they are replaced, instead of in the data directory. With OpenStore
	// they are not saved unless this is set.
	SetAsideDir string
	// ProbeDisk measures the disk of a Storage of its own, which is not probed unless this is set.
	ProbeDisk func(dir string) (conditions.Space, error)
	// Drivers run instances beside the built-in driver of processes. One that has
	// its name takes its place.
	Drivers []driver.Driver
	// Witness asks instances of other nodes before they are replaced, instead
	// of this node.
	Witness scaling.Witness
	// Activity takes the place of the proxies, which a node without the API lacks.
	Activity func(ctx context.Context, node string) map[string]agent.Activity
	// AlarmSender takes their place for the alarms of durable keys.
	AlarmSender durablekeys.AlarmSender
	// TurnSender takes it for their turns, and WrapTurnStore lets a test change what those see of the store.
	TurnSender    durablekeys.TurnSender
	WrapTurnStore func(turns.Store) turns.Store
	// WrapTurnCluster does the same for what they see of the cluster.
	WrapTurnCluster func(turns.Cluster) turns.Cluster
	// ObserveTurn is [turns.Config].Observe.
	ObserveTurn func(turns.Outcome)
	// InternalPorts takes their place for the agent, which launches an owner of durable keys only once its port is open.
	InternalPorts agent.InternalPorts
	// NoAPI leaves the HTTP API out.
	NoAPI bool
	// Clock is the machine's clock.
	Clock func() time.Time
	// AuditDir is where the audit trail is kept; with a Storage of its own a node has none
	// unless this is set.
	AuditDir string
	// LostLogDir is where entries that the leader lacks are saved, instead of in the data directory. With a Storage of its
	// own a node saves and reports none unless this is set.
	LostLogDir string
	// VolumeDir is where volumes are kept instead of in the data directory.
	VolumeDir string
	// Keys take the place of those in the data directory.
	Keys *cluster.Keys
	// Timing changes the timers of the profile; nil leaves them.
	Timing func(*cluster.Timing)
	// Wrap changes what the loops and the agent see of the cluster; the
	// simulation plants its bugs there.
	Wrap func(Cluster) Cluster
	// WrapStore does the same for the store.
	WrapStore func(store.Cluster) store.Cluster
	// Omit plants the bug that some checks are missing.
	Omit safeguard.Set

	// Sockets gives the node its listeners, and Takeover says that another node still serves on them.
	Sockets  *socket.Set
	Takeover *Takeover
	// Predecessors returns what the nodes that this one has replaced still have open.
	Predecessors func() oldproxy.Usage
	// IsStarting keeps the node from being ready while it returns true.
	IsStarting func() bool
	// Collectors add to the node's metrics.
	Collectors []prometheus.Collector

	// diskRestartDelay is what the earlier nodes of this process have learnt about its disk.
	diskRestartDelay time.Duration
}

// Cluster is what the loops and the agent need of the cluster.
type Cluster interface {
	scaling.Cluster
	// Alive and Answers are those of [scaling.Liveness].
	Alive(node string) (alive, known bool)
	Answers(node string) bool
}

// Node is one running `paceline agent`.
type Node struct {
	cfg     config.Config
	env     Environment
	base    *slog.Logger // without the name, for those who add it themselves
	log     *slog.Logger
	row     fsm.Node // what the node registers
	reg     *prometheus.Registry
	cluster *cluster.Cluster
	drivers []driver.Driver
	agent   *agent.Agent
	volumes *volumes.Manager
	mover   *volumemove.Mover
	// volumeFiles carries the files of volumes to and from backups.
	volumeFiles  *volumebackup.Service
	samples      *scaling.Store
	monitor      *conditions.Monitor
	trail        *audit.Trail         // nil without a directory
	scheduler    *scheduler.Scheduler // nil without a store
	keyMetrics   *keymetrics.Metrics  // nil without a store
	turnClient   *turns.Client        // nil without a store
	turnHistory  *turnhistory.History
	keyListeners *listeners.Client
	hub          *listeners.Hub
	accessLog    *accesslog.Store // nil without a directory or a proxy
	lostLogs     *lostlog.Dir
	setAside     *setaside.Dir
	remote       remotes
	// reconciler is asked which instances it spares.
	reconciler *scaling.Reconciler
	api        *httpapi.Server
	proxy      *proxy.Proxy       // nil without the API
	certstore  *certstore.Store   // nil without --http-addr and --https-addr
	internal   *internalPorts     // nil without the proxy
	keys       *keysServer        // nil without the proxy or the store
	hostNames  *hostnames.Service // nil without --docker
	sessions   *session.Manager   // nil without the API
	store      *store.Store       // nil without a directory
	jobs       *job.Jobs          // over what the stores have; nil as well
	artifacts  *artifact.Store    // nil as well
	history    *history.Store     // nil as well
	backups    *backup.Service    // nil as well
	dns        *dnsServer         // nil when it is off
	redis      []*redisServer
	commands   *resp.Commands // of clients of Redis
	broker     *resp.Broker
	listen     net.Listener
	added      map[*config.AddedServer]net.Listener // of those that are on
	certs      *credentials.Certificates
	access     *credentials.Access
	localToken string

	// containers and portStreams are nil without --docker.
	containers  *docker.Driver
	portStreams *portstream.Streams

	diagnostics diagnostics
	routes      routes // at the start, if the node detects its address

	created    time.Time
	registered atomic.Bool
	hadLevel   atomic.Bool // see [Node.hasLevel]
	left       atomic.Bool // it has left the cluster, and nobody else knows its instances any more
	known      bool        // the cluster has known this process; for keepRegistered
	stop       context.CancelFunc
	wg         sync.WaitGroup
	failed     chan error

	// The data plane has goroutines of its own, because it outlasts the rest in an upgrade in place.
	stopSessions context.CancelFunc
	dataPlane    sync.WaitGroup
	relay        atomic.Pointer[Relay] // set once the node has yielded
	releaseRuns  func()                // for CompleteTakeover
	lacksBridges atomic.Bool           // in a takeover
}

// New makes a node. It opens its data directory and listens on its API
// address; Start does the rest. When it fails nothing is left open.
func New(cfg config.Config, env Environment) (n *Node, err error) {
	if err := cfg.Normalise(); err != nil {
		return nil, err
	}
	n = &Node{cfg: cfg, env: env, log: cfg.Logger, reg: prometheus.NewRegistry(), failed: make(chan error, 1), created: time.Now()}
	if n.log == nil {
		if n.log, err = cfg.NewLogger(); err != nil {
			return nil, err
		}
	}
	n.base = n.log
	n.log = n.log.With("node", cfg.Name)
	if detectsAddress(&cfg) {
		n.routes = readRoutes(&cfg)
	}
	made := n // a return of nil and an error sets n before this runs
	defer func() {
		if err != nil {
			made.close()
		}
	}()
	if !env.NoAPI {
		if n.listen, err = env.Sockets.ListenDirect("api", cfg.APIAddr); err != nil {
			return nil, config.ListenError("API address", "api-addr", cfg.APIAddr, err)
		}
		n.cfg.APIAddr = n.listen.Addr().String()
	}
	for _, build := range []func() error{
		n.openLostLogs, n.openSetAside, n.newCluster, n.newRemotes, n.newTurnHistory, n.newStore, n.newDrivers, n.newArtifacts, n.newProxy, n.newInternalPorts, n.newDNS, n.newRedis,
		n.listenAdded, n.newVolumes, n.newMover, n.newVolumeFiles, n.newLoops, n.newMonitor, n.serveRemotes, n.newBackups, n.newScheduler, n.newDiagnostics, n.newNotifications, n.newACME, n.newCron, n.newBackupSchedules, n.newNodePools, n.newAPI,
	} {
		if err := build(); err != nil {
			return nil, err
		}
	}
	return n, nil
}

func (n *Node) newCluster() (err error) {
	incarnation := uint64(time.Now().UnixNano())
	if n.env.Storage == nil {
		if incarnation, err = nextIncarnation(n.cfg.DataDir, time.Now()); err != nil {
			return err
		}
	}
	if !n.env.NoAPI {
		n.reg.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
		n.reg.MustRegister(n.env.Collectors...)
	}
	timing := cluster.LAN()
	if n.cfg.Profile == "wan" {
		timing = cluster.WAN()
	}
	if n.env.Timing != nil {
		n.env.Timing(&timing)
	}
	keys := n.env.Keys
	if n.env.Storage == nil && keys == nil {
		if keys, err = credentials.ClusterKeys(&n.cfg); err != nil {
			return err
		}
		if keys == nil {
			if err := n.cfg.CheckExposed(); err != nil {
				return err
			}
			if err := n.cfg.CheckHTTPSWithoutKey(); err != nil {
				return err
			}
		}
	}
	if err := n.newTrail(); err != nil {
		return err
	}
	cfg := cluster.Config{
		Name: n.cfg.Name, Zone: n.cfg.Zone, DataDir: config.RaftDir(n.cfg.DataDir), Incarnation: incarnation,
		PeerAddr: n.cfg.PeerAddr, GossipAddr: n.cfg.GossipAddr,
		AdvertisePeer: n.cfg.Advertise, AdvertiseGossip: n.cfg.Advertise, APIAddr: n.cfg.AdvertisedAPI(),
		BootstrapExpect: n.cfg.BootstrapExpect, Join: n.cfg.Join,
		NonVoter: n.cfg.NonVoter, MaxVoters: n.cfg.MaxVoters, DeadVoterGrace: n.cfg.DeadNodeGrace, HoldFeatureLevel: n.heldLevel(), Keys: keys,
		HoldsForTakeover: n.heldLevel() != n.cfg.HoldFeatureLevel,
		Timing:           timing, LogStore: n.cfg.LogStore, OnOldLog: n.holdVolumes, DiskRestartDelay: n.env.diskRestartDelay,
		Logger: n.base, Metrics: n.reg, Network: n.env.Network, Storage: n.env.Storage, Clock: n.env.Clock,
		OnDropout: n.diagnostics.instability.noteDropout, OnLoss: n.saveLoss, Conditions: n.conditions, Omit: n.env.Omit,
	}
	if n.trail != nil {
		cfg.Trail = n.trail
	}
	if n.cluster, err = cluster.Open(cfg); err != nil {
		return err
	}
	n.certs = credentials.NewCertificates(&n.cfg, n.cluster, n.log)
	n.access = credentials.NewAccess(&n.cfg, n.cluster, n.certs)
	n.row = fsm.Node{
		Name: n.cfg.Name, Incarnation: incarnation, Zone: n.cfg.Zone, Labels: n.cfg.Labels,
		Resources: n.offered(), API: n.cfg.AdvertisedAPI(), Version: n.cfg.Version,
		PrivateInstances: new(n.cfg.PrivateInstances()),
	}
	return nil
}

// instanceAPI is where the instances of this node find its API; empty without
// one.
func (n *Node) instanceAPI() string {
	if n.env.NoAPI {
		return ""
	}
	return "http://" + n.cfg.LocalAPI()
}

// view is what the loops and the agent see of the cluster.
func (n *Node) view() Cluster {
	if n.env.Wrap != nil {
		return n.env.Wrap(n.cluster)
	}
	return n.cluster
}

func (n *Node) newLoops() error {
	n.samples = scaling.NewStore(n.cfg.Name, scaling.StoreLimits{})
	metrics, err := scaling.NewMetrics(n.reg)
	if err != nil {
		return err
	}
	querier, err := newQuerier(n.cfg.Prometheus)
	if err != nil {
		return err
	}
	activity := n.env.Activity
	if activity == nil {
		activity = n.remote.activity.Of
	}
	view := n.view()
	n.agent = agent.New(agent.Config{
		Node: n.cfg.Name, Incarnation: n.row.Incarnation, Cluster: view, Drivers: n.drivers, StrongState: n.cluster.StrongState,
		SecretsDir: filepath.Join(n.cfg.DataDir, "launch-secrets"), Proxies: n.remote.inFlight, Activity: activity, InternalPorts: n.agentInternalPorts(), Volumes: n.agentVolumes(),
		KeysPort: n.cfg.KeysPort, Artifacts: n.agentArtifacts(), Secrets: n.cluster, Metrics: n.measured, Logger: n.log, Registerer: n.reg, SampleEvery: min(maxSampleEvery, n.cfg.EvaluationInterval/2),
		SeemsAlive: func(node string) bool { return seemsAlive(n.cluster.State(), n.cluster.Status().Members, node) },
	})
	newID := func() string { return ulid.Make().String() }
	autoscaler := scaling.NewAutoscaler(scaling.AutoscalerConfig{
		Interval: n.cfg.EvaluationInterval, Querier: querier, Forecaster: n.newHistory(), ShardLoads: n.remote.shardLoads, Log: n.log, Metrics: metrics,
	}, view, n.remote.samples)
	n.remote.witness = remote.NewWitness(n.cfg.Name, n.cluster, n.agent, n.cfg.InstanceHost)
	witness := n.witness()
	nodes := liveness{view, n.cluster}
	watcher := scaling.NewNodeWatcher(scaling.NodeWatcherConfig{Witness: witness, Log: n.log, Metrics: metrics}, view, nodes)
	n.reconciler = scaling.NewReconciler(scaling.ReconcilerConfig{
		NewID: newID, InFlight: autoscaler.InFlight, Witness: witness, Proxies: n.remote.tallies, Log: n.log, Metrics: metrics,
		Problems: n.problemsOfVersions, ExpectsNode: n.expectsNode,
	}, view, nodes)
	n.cluster.WhileLeader("reconciler", n.reconciler.Run)
	n.cluster.WhileLeader("node watcher", watcher.Run)
	n.cluster.WhileLeader("launch watcher", scaling.NewLaunchWatcher(view, n.log).Run)
	n.cluster.WhileLeader("autoscaler", autoscaler.Run)
	shards := sharding.NewCoordinator(n.cluster, n.log)
	shards.RevokeFromHungOwners(witness)
	shards.PlaceByLoad(n.remote.shardLoads)
	if n.store != nil {
		shards.LimitByMemory(n.store)
		n.cluster.WhileLeader("shard leaders", shards.ReplaceLostLeaders(n.store, n.cluster))
		n.cluster.WhileLeader("reshards", n.store.RunReshards)
	}
	n.cluster.WhileLeader("shard coordinator", shards.Run)
	n.cluster.WhileLeader("session keeper", session.NewKeeper(n.cluster, n.log).Run)
	return nil
}

// witness returns what checks the instances of other nodes.
func (n *Node) witness() scaling.Witness {
	if n.env.Witness != nil {
		return n.env.Witness
	}
	return n.remote.witness
}

func (n *Node) newAPI() (err error) {
	if n.env.NoAPI {
		return nil
	}
	if err := n.certs.Load(); err != nil {
		return err
	}
	localToken := credentials.NewLocalToken
	if n.env.Takeover != nil { // clients that wait have read it already
		localToken = credentials.KeepLocalToken
	}
	n.localToken, err = localToken(&n.cfg, n.log)
	if err != nil {
		return err
	}
	var authority httpapi.Authority
	if n.cluster.HasKey() {
		authority = n.certs.Authority
	}
	cfg := httpapi.Config{
		Connections: apiConnections(),
		Node:        n.cfg.Name, Version: n.cfg.Version, Cluster: portGuard{n.cluster, n.remote.ports}, Status: n.status, Explain: n.explain, Evidence: n.evidence,
		Output: n.remote.output.Of, Actual: n.actual, InstanceUsage: n.remote.usage.Of,
		Ready: n.ready, Metrics: n, Logs: n.remote.logs, Traffic: n.remote.traffic, Heartbeats: n.remote.heartbeats, Sessions: n.sessions,
		Keys: n.Keys(), Jobs: n.Jobs(), Inviter: credentials.Inviter{Cluster: n.cluster, Config: &n.cfg}, Secrets: n.cluster, Registerer: n.reg, Gatherer: n.reg,
		TokenFile: n.cfg.TokenFile, OwnToken: n.localToken, Open: n.access.IsOpen, Authority: authority,
		Secure:          n.access.SecureHTTP,
		AccessLogs:      n.remote.accessLogs,
		ShardLoads:      n.remote.shardLoads,
		DurableKeys:     n.DurableKeys(),
		DurableRanker:   n.remote.busyKeys,
		TurnHistory:     n.remote.turns,
		DurableCounter:  n.DurableCounter(),
		Repairs:         n.Repairs(),
		Eraser:          n.eraser(),
		Consoles:        n.remote.consoles,
		Notifiers:       n.newSender(),
		Served:          n.remote.certificates,
		Volumes:         n.remote.volumes,
		NodeMetrics:     n.remote.metrics.Of,
		AskToLeave:      n.cluster.AskToLeave,
		AcknowledgeLoss: n.remote.losses.Acknowledge,
		Manual:          n.cfg.Manual,
		AllowHosts:      n.cfg.AllowHosts, AllowEnv: n.cfg.Allows().Environment, Images: n.remote.images, Fleet: fleet{n.cluster, n.remote.checks}, Logger: n.log,
	}
	if n.proxy != nil {
		cfg.DurableSender = n.proxy
	}
	if n.trail != nil {
		cfg.Audit = n.trail
	}
	if n.artifacts != nil {
		cfg.Artifacts = n.artifacts
	}
	if n.remote.setAside != nil {
		cfg.SetAside = n.remote.setAside
	}
	if n.backups != nil {
		cfg.Backups = n.backups
	}
	if n.history != nil {
		cfg.History, cfg.Forecast = n.history, n.history.Forecast
	}
	n.api, err = httpapi.New(cfg)
	return err
}

// Start joins the cluster and begins to work. It returns at once, or in a takeover when the
// node has caught up; what goes wrong later arrives at Failed. When it fails nothing is left open.
func (n *Node) Start(ctx context.Context) error {
	run, stop := context.WithCancel(context.WithoutCancel(ctx))
	n.stop = stop
	if err := n.cluster.Start(ctx); err != nil {
		stop()
		n.close()
		return err
	}
	n.noteStart()
	for _, door := range n.insecure() {
		n.log.Log(ctx, n.doorLevel(), "INSECURE: "+door)
	}
	if n.store != nil {
		n.wg.Go(func() { n.store.Run(run) })
	}
	if n.savesCopies() {
		n.wg.Go(func() { n.judgeCopies(run) })
	}
	if n.trail != nil {
		n.wg.Go(func() { n.trail.Run(run) })
	}
	n.wg.Go(func() { n.watchCluster(run) })
	n.wg.Go(func() { n.keepRegistered(run) })

	if n.env.Takeover != nil {
		if err := n.catchUp(ctx); err != nil {
			stop()
			n.wg.Wait()
			n.noteShutdown()
			n.close()
			return err
		}
	}
	n.serve(run)
	return nil
}

// serve starts the servers and the agent.
func (n *Node) serve(run context.Context) {
	n.startTraffic(run)
	n.startHostNames(run)
	n.startScheduler(run)
	n.startDiagnostics(run)
	n.startDNS()
	n.startRedis(run)
	n.startAdded(run)
	if n.api != nil {
		n.wg.Go(func() { n.remote.traffic.Record(run) })
		n.wg.Go(func() {
			if err := n.api.Serve(n.listen); err != nil {
				n.fail(fmt.Errorf("the API server stopped: %w", err))
			}
		})
	}
	if n.cfg.DebugAddr != "" {
		n.wg.Go(func() { n.serveProfiles(run) })
	}
	if n.artifacts != nil {
		n.wg.Go(func() { n.artifacts.Run(run) })
	}
	if n.history != nil {
		n.wg.Go(func() { n.history.Run(run) })
	}
	n.wg.Go(func() { n.removeUnusedImages(run) })
	n.wg.Go(func() { n.monitor.Run(run) })
	n.wg.Go(func() { n.endOpenTimes(run) })
	if detectsAddress(&n.cfg) {
		n.wg.Go(func() { n.keepAddress(run) })
	}
	n.wg.Go(func() {
		defer n.volumes.Close()
		defer n.mover.Close()
		defer n.volumeFiles.Close()
		if err := n.agent.Run(run); err != nil && run.Err() == nil {
			n.fail(fmt.Errorf("the agent stopped: %w", err))
		}
	})
}

// doorLevel is how loudly the log tells of open doors: one that was left open on purpose for
// the programs of this machine is no warning.
func (n *Node) doorLevel() slog.Level {
	if n.cluster.Closed() {
		return slog.LevelInfo
	}
	return slog.LevelWarn
}

// endOpenTimes ends what strangers have begun at the API, once the cluster has closed.
func (n *Node) endOpenTimes(ctx context.Context) {
	select {
	case <-n.cluster.WhenClosed():
		if n.api != nil {
			n.api.EndLocal()
		}
	case <-ctx.Done():
	}
}

// watchCluster ends the node when its part in the cluster has ended: a node
// without it would go on answering from what it last knew.
func (n *Node) watchCluster(ctx context.Context) {
	select {
	case <-n.cluster.Done():
	case <-ctx.Done():
		return
	}
	err := n.cluster.Err()
	if err == nil || n.cluster.Left() {
		n.log.Info("this node is no longer a cluster member; stopping its instances")
		n.left.Store(true)
	}
	n.fail(err)
}

// Failed yields the error that the node cannot go on after, or nil when it
// has left the cluster and there is nothing to go on with.
func (n *Node) Failed() <-chan error { return n.failed }

func (n *Node) fail(err error) {
	select {
	case n.failed <- err:
	default:
	}
}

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
	env.diskRestartDelay = n.nextDiskRestartDelay()
	next, err := New(cfg, env)
	if err != nil {
		return nil, err
	}
	if err := next.Start(ctx); err != nil {
		return nil, err
	}
	return next, nil
}

// Prioritise gives this process CPU time before its instances, where it may.
func Prioritise() error { return process.Prioritise() }

// Kill ends the node as a crash does; for tests.
func (n *Node) Kill() {
	n.cluster.Kill()
	n.remote.consoles.Close()
	if n.stop != nil {
		n.stop()
	}
	n.stopRedis()
	n.endTraffic()
	n.wg.Wait()
	_ = n.closeDrivers()
}

// close lets go of what New had opened.
func (n *Node) close() {
	n.endTraffic()
	if n.listen != nil {
		_ = n.listen.Close()
	}
	for _, l := range n.added {
		_ = l.Close()
	}
	n.stopRedis()
	_ = n.closeDrivers()
	if n.cluster != nil {
		_ = n.cluster.Stop(context.Background())
	}
}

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
