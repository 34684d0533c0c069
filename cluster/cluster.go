package cluster

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// Cluster is one node of a cluster. It starts and stops the node's parts, and offers their
// exported methods. No part refers to the Cluster.
type Cluster struct {
	*process
	*replica
	*peers
	*writes
	*reads
	*leadership
	*members
	*presence
	*keyring
	*secrets
	*backups

	consensus *consensus
	applier   *applier
	admission *admission
	foreign   *foreignPeers
	loops     []func(context.Context)
}

// Open checks the configuration and the identity of the data directory, and
// returns a node that has not started yet.
func Open(cfg Config) (*Cluster, error) {
	p, err := newProcess(cfg)
	if err != nil {
		return nil, err
	}
	view := &raftState{}
	roster, err := newRoster(p, view)
	if err != nil {
		return nil, err
	}
	c := &Cluster{process: p, replica: p.replica, peers: newPeers(p, view, roster.identity)}
	c.consensus = newConsensus(p, view, c.peers)
	follower, forwarder := newFollower(p, c.consensus), newForwarder(p, c.consensus, c.peers)
	c.reads = newReads(p, view, c.peers, follower)
	c.writes = newWrites(p, view, forwarder, follower, c.reads)
	healer := newHealer(p, c.consensus, c.peers, c.writes)
	c.applier = healer.applier
	c.leadership = newLeadership(p, c.consensus, c.peers)
	failover := newFailover(p, c.consensus, c.peers)
	c.keyring = newKeyring(roster, c.peers.port, c.writes)
	c.secrets = &secrets{c.keyring}
	c.backups = &backups{c.secrets, c.reads}
	door := &door{keyring: c.keyring}
	c.presence = newPresence(door)
	founding := newFounding(p, c.consensus, c.peers, door, c.writes)
	c.admission = newAdmission(p, c.consensus, c.peers, c.reads)
	c.consensus.forks.rejoiner, c.consensus.forks.applier = c.admission, c.applier
	p.saveUnproven = c.consensus.forks.saveUnproven
	c.members = newMembers(p, c.consensus, c.peers, c.writes, c.keyring)
	c.foreign = newForeignPeers(c.keyring)
	mirror := &mirror{process: p, raft: c.consensus.withdrawal.raft, peers: c.peers, applier: c.applier, writeTime: c.consensus.writeTime}

	c.loops = []func(context.Context){
		follower.run, c.reads.seekConfirmation, healer.watchDigests, c.leadership.run, failover.watchLeader, failover.watchDisk,
		c.consensus.adjustTimers, c.consensus.watchLostVote, founding.run, c.admission.seek, c.admission.watchProgress, c.admission.endRecovery,
		c.presence.watchIdentity, c.presence.recordLevel, c.presence.watchTwin, c.presence.gossip.keepJoining, c.foreign.watch,
		c.consensus.stream.prepareFailover, c.consensus.withdrawal.restartAfterRepair, mirror.run, c.consensus.awaitVoters,
		c.members.health.run, c.admission.forgetDiscarded, c.presence.watchMembers, failover.watchReach,
	}
	for range maxBatchesFlying {
		c.loops = append(c.loops, c.writes.run)
	}
	c.leadership.jobs = []leaderJob{ // the only tasks that do not wait for the feature level, because they raise it
		{"assign cluster ID", founding.nameCluster},
		{"manage membership", c.members.tend},
	}
	c.WhileLeader("record clock offset", offsetRecorder{p, c.writes}.run)
	hurrying := c.consensus.pacer.hurrying
	for method, h := range map[string]peer.Handler{
		methodPropose: hurrying(forwarder.servePropose), methodCommitted: follower.serveCommitted,
		methodReadIndex: hurrying(c.reads.serveReadIndex), methodApplied: hurrying(c.reads.serveApplied), methodTerm: c.peers.serveTerm,
		methodDigest: healer.serveDigest, methodTransfer: c.leadership.serveTransfer,
		methodRemoved: c.members.serveRemoved, methodDepart: c.serveDepart,
		methodTransferred: c.leadership.serveTransferred, methodReach: c.peers.serveReach,
	} {
		c.Handle(method, h)
	}
	callStatus.Serve(c, c.peers.serveStatus)
	callCompare.Serve(c, c.consensus.forks.serveCompare)
	callAdmit.Serve(c, c.members.serveAdmit)
	callLagging.Serve(c, c.members.health.serveLagging)
	callBye.Serve(c, c.presence.serveBye)
	callPrepare.Serve(c, founding.servePrepare)
	callBootstrap.Serve(c, founding.serveBootstrap)
	callGaveUp.Serve(c, founding.serveGaveUp)
	for _, method := range []string{methodLeave, methodRemove, methodRenew, methodReset} {
		c.Handle(method, c.members.serveRequest(method))
	}
	c.peers.port.HandleStream(kindState, healer.serveState)
	if c.HasKey() {
		c.loops = append(c.loops, c.keyring.keepKeys, c.keyring.watchClosing)
		c.peers.port.HandleStream(peer.Join, door.serveJoin)
	}
	if err := c.register(cfg.Metrics); err != nil {
		return nil, err
	}
	context.AfterFunc(p.failure, c.Kill)
	return c, nil
}

// Start starts the node: it listens, joins its peers, and takes part in Raft. The
// cluster may not have a leader yet when it returns. The context limits the start
// only.
func (c *Cluster) Start(ctx context.Context) error {
	if c.stopping.Load() || !c.self.on(started) {
		return fsm.Errorf(fsm.Conflict, "node", c.cfg.Name, "is already started")
	}
	if err := c.start(ctx); err != nil {
		c.Kill()
		return err
	}
	c.peers.port.Open()
	for _, loop := range c.loops {
		c.wg.Go(func() { loop(c.ctx) })
	}
	return nil
}

// start opens the stores and ports, meets the peers, and starts Raft. Opening may convert the log or set it aside,
// so an old directory is opened only once no member of an older release was found.
func (c *Cluster) start(ctx context.Context) error {
	isOld := c.presence.hasOldDirectory()
	if !isOld {
		if err := c.consensus.files.open(); err != nil {
			return err
		}
	}

	if err := c.keyring.beginClosing(); err != nil {
		return err
	}
	if err := c.presence.listen(); err != nil {
		return err
	}
	if err := c.presence.meet(ctx); err != nil {
		return err
	}
	if err := c.presence.awaitContact(ctx); err != nil {
		return err
	}
	if err := c.presence.checkMembers(ctx); err != nil {
		return err
	}

	if isOld {
		if err := c.consensus.files.open(); err != nil {
			return err
		}
	}
	if err := c.consensus.files.chooseRole(func() uint64 { return c.admission.rememberedByOthers(ctx) }); err != nil {
		return err
	}
	return c.consensus.start(c.applier)
}

// Stop shuts the node down gracefully: it hands leadership over, finishes the
// writes that it has accepted, and tells the other nodes. The node stays a
// member. The context limits the graceful part.
func (c *Cluster) Stop(ctx context.Context) error {
	if c.consensus.status().started && c.stopping.CompareAndSwap(false, true) {
		c.consensus.resign(ctx)
		c.linger(ctx)
		c.presence.sayBye(ctx)
		c.shutDown(true)
	}
	c.Kill()
	return nil
}

// linger keeps the node running until the writes that it has accepted are
// answered, and for at least a moment, because other nodes may still send some.
func (c *Cluster) linger(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, stopPatience)
	defer cancel()
	quiet := time.Now().Add(stopLinger)
	for async.Sleep(ctx, stopLinger/10) {
		if c.writes.idle() && time.Now().After(quiet) {
			return
		}
	}
}

// Kill ends the node at once, like the death of its process.
func (c *Cluster) Kill() {
	if c.stopping.CompareAndSwap(false, true) {
		c.cancel() // first, so that the leader's tasks do not log errors about the closed parts
		c.shutDown(false)
	}
	<-c.stopped
}

// shutDown ends all parts of the node. With leave it says goodbye by gossip.
func (c *Cluster) shutDown(leave bool) {
	c.consensus.withdrawal.release()
	c.writes.close()
	c.peers.port.Close()
	c.consensus.stop()
	c.cancel()
	c.presence.gossip.stop(leave)
	c.consensus.futures.Wait()
	c.wg.Wait()
	c.consensus.files.close()
	close(c.stopped)
}
