package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// Cluster is one node of a cluster.
type Cluster struct {
	cfg     Config
	log     *slog.Logger
	network Network
	storage Storage
	created time.Time
	met     *metrics

	// commands are the names of the commands that this version knows. dryRun
	// tries commands out and returns those that panic.
	commands map[string]bool
	dryRun   func(*fsm.State, []fsm.Envelope, time.Time) map[int]error

	apply  *applier
	prop   *proposer
	lead   *leadership
	follow *follower
	dir    *directory
	clock  *clock

	// strong and weak share this node's read requests to the leader. strongHere
	// is the leader's own, shared by all nodes.
	strong, weak, strongHere *rounds

	port     *peer.Port
	identity *peer.Identity // nil without a cluster key
	roster   *roster
	// foundedElsewhere says that a join peer belongs to a cluster.
	foundedElsewhere atomic.Bool
	stream           *raftStream
	gossip           *gossip
	trans            *raftTransport
	raft             *raft.Raft
	stores           Stores
	logs             *logStore

	moved         async.Signal // the leader may be another
	hint          atomic.Value
	bootstrapping bootstrapState
	heal          healState

	running   atomic.Bool // raft is there
	confirmed atomic.Bool // see Confirmed
	// standing is this node's role in Raft; see the type.
	standing atomic.Int32
	// unusable is why the log in the data directory is not used, nil when it is.
	unusable atomic.Pointer[damagedError]
	// distrusted says that the node is about to restart without its log.
	distrusted atomic.Bool
	closing    chan struct{} // see WhenClosed
	missing    atomic.Pointer[string]
	idLock     chan struct{} // its holder may change the identity
	voteLock   chan struct{} // its holder may take a vote away
	ctx        context.Context
	cancel     context.CancelFunc
	wg         async.Group   // ends with ctx
	raftWG     async.Group   // ends with Raft
	raftDown   chan struct{} // closed when Raft has shut down
	stopped    chan struct{}

	mu      sync.Mutex
	id      identity
	phase   phase
	problem string            // why the node cannot serve, for the status
	alarm   string            // what the comparison of digests found
	append0 time.Duration     // the last append to the log
	failure error             // why the node stopped by itself
	leaving bool              // Leave was called
	removed map[string]uint64 // incarnations of nodes that were removed
	demoted map[string]uint64 // incarnations of voters that were admitted with an empty log
}

// phase is the stage of a Cluster's life. It is started once and stopped once.
type phase int

const (
	phaseNew phase = iota
	phaseRunning
	phaseStopped
)

// Open checks the configuration and the identity of the data directory, and
// returns a node that has not started yet.
func Open(cfg Config) (*Cluster, error) {
	cfg, err := cfg.normalised()
	if err != nil {
		return nil, err
	}
	c := &Cluster{
		cfg: cfg, log: cfg.Logger.With("node", cfg.Name), network: cfg.Network, storage: cfg.Storage,
		created: time.Now(), stopped: make(chan struct{}), raftDown: make(chan struct{}), removed: map[string]uint64{}, demoted: map[string]uint64{},
		idLock: make(chan struct{}, 1), voteLock: make(chan struct{}, 1), closing: make(chan struct{}),
		clock: newClock(cfg.Clock),
	}
	if c.network == nil {
		c.network = tcpNetwork{log: c.log}
	}
	if c.storage == nil {
		c.storage = NewDirStorage(cfg.DataDir, cfg.LogStore, c.log)
	}
	if c.id, err = loadIdentity(c.storage, cfg.DataDir, cfg.Name); err != nil {
		return nil, err
	}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.apply = &applier{log: c.log, machine: fsm.NewMachine(), clock: c.clock, halted: c.onHalt, trail: cfg.Trail}
	if c.met, err = newMetrics(c, cfg.Metrics); err != nil {
		return nil, err
	}
	c.commands, c.dryRun = map[string]bool{}, (*fsm.State).DryRun
	for _, name := range fsm.CommandNames() {
		c.commands[name] = true
	}
	c.dir = newDirectory(cfg.self())
	c.dir.setSelf(func(i *peerInfo) { i.Cluster = c.id.Cluster })
	if c.identity, err = c.newIdentity(); err != nil {
		return nil, err
	}
	c.port = peer.New(peer.Config{
		Name: cfg.Name, Members: addressBook{c}, Network: c.network, Identity: c.identity, Silence: cfg.Timing.PeerTimeout, Logger: c.log,
	})
	c.lead = &leadership{c: c, notify: make(chan bool, 64)}
	c.follow = newFollower(c)
	c.prop = newProposer(cfg.Name, cfg.Incarnation, c.met)
	c.prop.route, c.prop.send, c.prop.follow = c.route, c.sendBatch, c.followReply
	c.apply.settle, c.apply.restored = c.prop.settle, c.onRestore
	c.lead.jobs = []leaderJob{{"name the cluster", c.nameCluster}, {"tend the members", c.tendMembers}, {"keep the time", c.keepTime}, {"announce commits", c.announceCommits}}
	c.strongHere = &rounds{ask: c.readIndex, ctx: c.ctx, wg: &c.wg}
	c.strong = &rounds{ctx: c.ctx, wg: &c.wg, ask: func(ctx context.Context) (notice, error) {
		return c.askLeader(ctx, methodReadIndex, c.strongHere.join)
	}}
	c.weak = &rounds{ctx: c.ctx, wg: &c.wg, ask: func(ctx context.Context) (notice, error) {
		return c.askLeader(ctx, methodApplied, c.appliedHere)
	}}
	return c, nil
}

// Start starts the node: it listens, joins its peers, and takes part in Raft. The
// cluster may not have a leader yet when it returns. The context limits the start
// only.
func (c *Cluster) Start(ctx context.Context) error {
	c.mu.Lock()
	if c.phase != phaseNew {
		c.mu.Unlock()
		return fsm.Errorf(fsm.Conflict, "node", c.cfg.Name, "was started before")
	}
	c.phase = phaseRunning
	c.mu.Unlock()
	err := c.start(ctx)
	if err != nil {
		c.Kill()
	}
	return err
}

// start opens the stores and ports, meets the peers, and starts Raft and all
// loops.
func (c *Cluster) start(ctx context.Context) (err error) {
	if err := c.openStores(); err != nil {
		return err
	}
	if err := c.beginClosing(); err != nil {
		return err
	}
	c.serve() // first, because gossip's port serves streams as soon as it listens
	if err := c.listen(); err != nil {
		return err
	}
	c.port.Serve()
	if err := c.meet(ctx); err != nil {
		return err
	}
	if err := c.startRaft(ctx); err != nil {
		return err
	}
	c.port.Open()
	for _, loop := range []func(context.Context){
		c.lead.run, c.follow.run, c.bootstrap, c.seekAdmission, c.seekConfirmation, c.watchProgress, c.watchLeader, c.adjustTimers, c.watchDisk, c.watchDigests,
		c.watchIdentity, c.watchTwin, c.watchLostVote, func(ctx context.Context) { c.gossip.keepJoining(ctx, c.hasLeader) },
	} {
		c.wg.Go(func() { loop(c.ctx) })
	}
	if c.HasKey() {
		c.wg.Go(func() { c.keepKeys(c.ctx) })
		c.wg.Go(func() { c.watchClosing(c.ctx) })
	}
	c.wg.Go(c.prop.run)
	return nil
}

// hasLeader reports whether this node knows a leader.
func (c *Cluster) hasLeader() bool {
	name, _ := c.route()
	return name != ""
}

// listen opens the ports and finds the addresses to advertise.
func (c *Cluster) listen() error {
	bound, err := c.port.Listen(c.cfg.PeerAddr)
	if err != nil {
		return err
	}
	transport, err := c.network.Gossip(c.cfg.GossipAddr)
	if err != nil {
		return err
	}
	c.gossip = &gossip{log: c.log, dir: c.dir, timing: c.cfg.Timing, announcing: make(chan struct{}, 1)}
	port, err := advertised(c.cfg.AdvertisePeer, bound, c.cfg.Join)
	if err == nil {
		var gossip string
		gossip, err = advertised(c.cfg.AdvertiseGossip, boundGossip(c.cfg.GossipAddr, transport), c.cfg.Join)
		c.dir.setSelf(func(i *peerInfo) { i.Peer, i.Gossip = port, gossip })
	}
	if c.HasKey() {
		transport = newClosedGossip(transport, c.port, c.identity, c.met.unsealed)
		c.gossip.members = c.peerAddrs
	}
	if err == nil {
		err = c.gossip.start(c.cfg, transport, c.dir.me().Gossip)
	}
	if err != nil && c.gossip.list == nil {
		return errors.Join(err, transport.Shutdown())
	}
	return err
}

// Addrs returns the addresses at which other nodes reach this one's peer port
// and gossip.
func (c *Cluster) Addrs() (peer, gossip string) {
	me := c.dir.me()
	return me.Peer, me.Gossip
}

// peerAddrs returns the addresses in Raft's configuration.
func (c *Cluster) peerAddrs() (list []string) {
	for _, name := range c.members() {
		if addr := c.configuredAddr(name); addr != "" {
			list = append(list, addr)
		}
	}
	return list
}

// meet contacts the join peers once. It fails when another process uses this
// node's name, or when the peers belong to another cluster.
func (c *Cluster) meet(ctx context.Context) error {
	me := c.dir.me()
	for _, addr := range c.cfg.Join {
		if addr != me.Gossip && addr != c.cfg.GossipAddr {
			c.gossip.join = append(c.gossip.join, addr)
		}
	}
	if len(c.gossip.join) == 0 {
		c.claimName()
		return nil
	}
	if me.Cluster != "" {
		c.wg.Go(func() { _ = c.askIn(c.ctx) }) // gossip says why this node is refused
	} else if err := c.askIn(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, startJoinWait)
	defer cancel()
	if err := c.gossip.joinOnce(ctx, c.gossip.join); err != nil {
		return err
	}
	if err := c.checkTwin(c.ctx); err != nil || c.dir.alone() {
		return err
	}
	c.claimName()
	// Until now the peers may have taken this process for a second one with its
	// name. They learn at once that it is the right one.
	return c.gossip.joinOnce(ctx, c.gossip.join)
}

// startRaft starts Raft and applies the entries that are known to be committed.
func (c *Cluster) startRaft(ctx context.Context) error {
	if err := c.settleStanding(ctx); err != nil {
		return err
	}
	t := c.cfg.Timing
	c.trans = newRaftTransport(c.stream, &raftLogger{log: c.log}, t.PeerTimeout)
	c.trans.votes, c.trans.term, c.trans.heard, c.trans.heartbeats = c.votes, c.term, c.heardLeader, c.met.heartbeats
	c.trans.isNewcomer = c.isNewcomer
	c.trans.leads = func() bool { return !c.running.Load() || c.raft.State() == raft.Leader }
	c.logs = newLogStore(c.stores.Log, snapshotStore{c.stores.Snapshots}, c.observeAppend, c.lostPlace)
	c.logs.replaces = c.checkReplaced
	committed := c.logs.recall() // before Raft appends anything
	r, err := raft.NewRaft(c.raftConfig(), raftFSM{c.apply, c.logs}, c.logs, c.stores.Stable, snapshotStore{c.stores.Snapshots}, c.trans)
	if err != nil {
		return errors.Join(fsm.Errorf(fsm.Unavailable, "data directory", c.cfg.DataDir, "holds a log that cannot be used: %v", err).
			WithHint("restore it from a backup, or empty the directory and let the node join again"), c.trans.Close())
	}
	c.raft = r
	c.running.Store(true)
	c.replayLog(committed)
	ch := make(chan raft.Observation, 64)
	o := raft.NewObserver(ch, false, func(o *raft.Observation) bool {
		_, is := o.Data.(raft.LeaderObservation)
		return is
	})
	r.RegisterObserver(o)
	c.wg.Go(func() {
		defer r.DeregisterObserver(o)
		for {
			select {
			case <-ch:
				c.moved.Fire()
				name, _ := c.route()
				c.log.Info("the leader is "+orDefault(name, "not known"), "term", c.term())
			case <-c.ctx.Done():
				return
			}
		}
	})
	return nil
}

// configuredAddr returns a node's address from Raft's configuration, for a node
// that is not in the address book. It is "" while Raft is starting, and when the
// node has lost its address to another one.
func (c *Cluster) configuredAddr(name string) string {
	if !c.running.Load() {
		return ""
	}
	for _, s := range c.raft.GetConfiguration().Configuration().Servers {
		if addr := string(s.Address); string(s.ID) == name && !strings.HasPrefix(addr, addressMark) {
			return addr
		}
	}
	return ""
}

// lostPlace has the node started again, because its Raft and its log store
// disagree about what the log holds. Raft reads the log again when it starts.
func (c *Cluster) lostPlace(err error) {
	c.fail(fmt.Errorf("%w: the Raft log could not be written when entries had to be replaced: %v", ErrRestart, err))
}

// checkReplaced says loudly when Raft replaces entries that this node has
// applied, and has the node started again without their effects. That never
// happens in a sound cluster: a majority has forgotten them.
func (c *Cluster) checkReplaced(from, to uint64) {
	if applied := c.apply.position(); from <= applied {
		c.met.replaced.Inc()
		c.log.Error("COMMITTED ENTRIES ARE BEING DELETED: the leader does not have what this node has applied; acknowledged writes may be lost",
			"from", from, "to", to, "applied", applied)
		c.fail(fmt.Errorf("%w: committed entries were replaced", ErrRestart))
	}
}

// observeAppend records how long an append to the log took.
func (c *Cluster) observeAppend(d time.Duration) {
	c.met.logStore.Observe(d.Seconds())
	c.mu.Lock()
	c.append0 = d
	c.mu.Unlock()
}

// raftConfig returns the configuration of hashicorp/raft.
func (c *Cluster) raftConfig() *raft.Config {
	t := c.cfg.Timing
	conf := raft.DefaultConfig()
	conf.LocalID = raft.ServerID(c.cfg.Name)
	conf.HeartbeatTimeout, conf.ElectionTimeout = t.Heartbeat, t.Election
	conf.LeaderLeaseTimeout, conf.CommitTimeout = t.Lease, t.Commit
	conf.MaxAppendEntries = maxAppendEntries
	// Entries are batches already; an unbuffered channel means that an entry
	// is either refused or appended, also when Raft stops.
	conf.BatchApplyCh = false
	conf.ShutdownOnRemove = false
	conf.SnapshotInterval, conf.SnapshotThreshold, conf.TrailingLogs = t.SnapshotInterval, t.SnapshotThreshold, t.TrailingLogs
	conf.NotifyCh = c.lead.notify
	conf.Logger = &raftLogger{log: c.log, peers: &seldom{}}
	conf.NoLegacyTelemetry = true
	return conf
}

// serve registers the methods of the peer port.
func (c *Cluster) serve() {
	c.port.HandleStream(kindState, c.serveState)
	if c.HasKey() {
		c.port.HandleStream(peer.Join, c.serveJoin)
	}
	c.stream = newRaftStream(c.port, c.dir, c.configuredAddr, c.hears)
	c.Handle(methodPropose, c.handlePropose)
	c.Handle(methodCommitted, c.handleCommitted)
	c.serveReads()
	c.serveBootstrap()
	c.serveMembers()
	c.serveDigests()
	c.Handle(methodTransfer, func(ctx context.Context, req []byte) ([]byte, error) {
		return nil, c.transferHere(ctx, string(req))
	})
	c.Handle(methodBye, func(_ context.Context, req []byte) ([]byte, error) {
		var i peerInfo
		if err := json.Unmarshal(req, &i); err != nil {
			return nil, err
		}
		c.dir.mark(i.Name, i.Inc, StatusLeft)
		return nil, nil
	})
}

// Propose has a command applied and returns once this node's state includes it.
// It works on every node. Actor and request id come from ctx. Without a deadline
// in ctx it waits 5 seconds.
func (c *Cluster) Propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
	return c.prop.propose(ctx, cmd)
}

// followReply waits until this node has applied a batch that the leader has
// committed. While this node's disk is stalled it fails at once, and the leader's
// reply is used instead.
func (c *Cluster) followReply(ctx context.Context, leader string, r batchReply) error {
	if c.trans.mute.Load() {
		return errMuted
	}
	return c.follow.to(ctx, notice{leader: leader, term: r.Term, index: r.Index})
}

// term returns Raft's current term, 0 before Raft runs.
func (c *Cluster) term() uint64 {
	if !c.running.Load() {
		return 0
	}
	return c.raft.CurrentTerm()
}
