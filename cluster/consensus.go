package cluster

import (
	"cmp"
	"context"
	"errors"
	"math"
	"reflect"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/cluster/safeguard"
	"github.com/pacelinehq/paceline/internal/async"
)

// consensus runs hashicorp/raft, and is the only part that gives it orders.
type consensus struct {
	*process
	*raftState
	files  *raftFiles
	forks  *forkGuard
	stream *raftStream
	pacer  *pacer
	trans  *raftTransport // nil until Raft starts
	// leaderships receives true when this node becomes the leader, and false when that ends.
	leaderships chan bool
	futures     async.Group   // ends with Raft
	down        chan struct{} // closed when Raft has shut down

	withdrawal   *withdrawal
	caller       caller
	transferring chan struct{} // holds a token during a transfer of leadership
	refusing     refusalStreak
}

func newConsensus(p *process, state *raftState, peers *peers) *consensus {
	c := &consensus{
		process: p, raftState: state, files: &raftFiles{process: p}, stream: newRaftStream(p, state, peers.port),
		leaderships: make(chan bool, 64), down: make(chan struct{}),
		caller: peers, transferring: make(chan struct{}, 1),
	}
	c.withdrawal = newWithdrawal(p, state, peers, c.leaderships)
	c.forks = newForkGuard(p, state, c.files, peers)
	c.files.withdrawal, c.files.forks = c.withdrawal, c.forks
	c.pacer = &pacer{node: p, raft: state, arrived: c.arrived}
	return c
}

// start starts Raft, and applies the entries that an earlier process of this node knew to be
// committed. Raft applies them only after a leader has said how far the log is committed.
func (c *consensus) start(a *applier) error {
	stable, err := newStableStore(c.files.Stable, c.withdrawal, c.checkVote)
	if err != nil {
		return errUnopened(c.cfg.DataDir, err)
	}

	c.trans = newRaftTransport(c.process, c.raftState, c.stream, c.pacer, c.forks)
	logs, snaps := c.files.logs, snapshotStore{c.files.Snapshots}
	if c.self.role() == roleUnconfirmed && !c.cfg.Omit.Has(safeguard.ColdStartWait) {
		c.trans.coldStart.hold()
	}
	if covered, _ := logs.covered(); covered > 0 { // Raft reports an error
		c.replica.spans.set(c.self.identity().Spans)
	}
	committed := logs.recall() // before Raft appends anything
	r, err := raft.NewRaft(c.config(), raftFSM{a, logs, c.saveSpans}, logs, stable, snaps, c.trans)
	if err != nil {
		return errors.Join(errUnusable(c.cfg.DataDir, err), c.trans.Close())
	}
	c.raft.Store(r)
	if err := a.replay(logs, committed); err != nil {
		c.log.Warn("cannot replay the log; deferring until there is a leader", "error", err)
	} else {
		c.shortenLongLog(committed)
	}

	seen := make(chan raft.Observation, 64)
	r.RegisterObserver(raft.NewObserver(seen, false, func(o *raft.Observation) bool {
		_, is := o.Data.(raft.LeaderObservation)
		return is
	}))
	c.wg.Go(func() {
		for {
			select {
			case <-seen:
				c.moved.Fire()
				name, _ := c.leader()
				c.log.Info("the leader is "+cmp.Or(name, "unknown"), "term", r.CurrentTerm())
				c.wg.Go(func() { c.concede(c.ctx) })
			case <-c.ctx.Done():
				return
			}
		}
	})
	return nil
}

// saveSpans keeps the spans for the next start. Without them, the node only knows less about old entries.
func (c *consensus) saveSpans() {
	if err := c.self.save(func(id *identity) { id.Spans = c.replica.spans.get() }); err != nil && c.ctx.Err() == nil {
		c.log.Warn("cannot write the identity file", "error", err)
	}
}

// awaitVoters runs the wait after a cold start.
func (c *consensus) awaitVoters(ctx context.Context) {
	c.trans.coldStart.run(ctx, c.process, c.raftState, c.caller)
}

// config returns the configuration of hashicorp/raft.
func (c *consensus) config() *raft.Config {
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
	conf.NotifyCh = c.leaderships
	conf.Logger = &raftLogger{log: c.log, peers: &seldom{}}
	conf.NoLegacyTelemetry = true
	return conf
}

// stop shuts Raft down, and ends the waits for its futures.
func (c *consensus) stop() {
	if r := c.raft.Load(); r != nil {
		if err := r.Shutdown().Error(); err != nil {
			c.log.Warn("cannot stop Raft", "error", err)
		}
	}
	close(c.down)
}

// await gives Raft an order and waits for its end. When ctx ends, only the wait ends.
func (c *consensus) await(ctx context.Context, order func() error) error {
	done := make(chan error, 1)
	if !c.futures.Go(func() { done <- order() }) {
		return errStopped()
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// awaitFuture returns the error of a future, or [raft.ErrRaftShutdown] once down is closed.
//
// hashicorp/raft never answers for an entry that is committed but not yet applied when it shuts
// down. Its futures have the field ShutdownCh for that case, but it leaves the field empty for
// entries, and their type is private.
func awaitFuture(f raft.Future, down chan struct{}) error {
	if field := reflect.Indirect(reflect.ValueOf(f)).FieldByName("ShutdownCh"); field.CanSet() {
		field.Set(reflect.ValueOf(down))
	}
	return f.Error()
}

// append gives Raft an encoded entry and waits until it is applied. Only [peer.ErrNotLeader]
// guarantees that nothing was appended.
func (c *consensus) append(ctx context.Context, data []byte) (batchReply, error) {
	var f raft.ApplyFuture
	start := time.Now()
	err := c.await(ctx, func() error {
		f = c.raft.Load().Apply(data, 0)
		err := awaitFuture(f, c.down)
		if err == nil { // here, because the caller may have its answer already
			c.refusing.accepted()
			c.met.commit.Observe(time.Since(start).Seconds())
		}
		return err
	})
	switch {
	case errors.Is(err, raft.ErrLeadershipTransferInProgress):
		c.noteRefusal()
		return batchReply{}, peer.ErrNotLeader
	case errors.Is(err, raft.ErrNotLeader):
		return batchReply{}, peer.ErrNotLeader
	case err != nil:
		return batchReply{}, errors.Join(errUnknownOutcome(), err)
	}
	a, ok := f.Response().(*applied)
	if !ok {
		return batchReply{}, errUnknownOutcome()
	}
	if a.err != nil {
		return batchReply{}, notServing(a.err)
	}
	return replyOf(a), nil
}

// reconfigure makes one change of Raft's configuration, and returns the index of its entry.
func (c *consensus) reconfigure(ctx context.Context, change raft.ConfigurationChangeCommand, name, addr string) (uint64, error) {
	r, id, limit := c.raft.Load(), raft.ServerID(name), c.cfg.Timing.PeerTimeout
	var f raft.IndexFuture
	switch change {
	case raft.AddVoter:
		defer c.trans.pacer.suspend()()
		f = r.AddVoter(id, raft.ServerAddress(addr), 0, limit)
	case raft.AddNonvoter:
		f = r.AddNonvoter(id, raft.ServerAddress(addr), 0, limit)
	case raft.DemoteVoter:
		f = r.DemoteVoter(id, 0, limit)
	default:
		f = r.RemoveServer(id, 0, limit)
	}
	if err := c.await(ctx, func() error { return awaitFuture(f, c.down) }); err != nil {
		return 0, err
	}
	return f.Index(), nil
}

// bootstrap begins this node's log with a configuration.
func (c *consensus) bootstrap(first servers) error {
	return c.await(c.withdrawal.released, func() error {
		return awaitFuture(c.raft.Load().BootstrapCluster(raft.Configuration{Servers: first}), c.down)
	})
}

// campaign makes this node a candidate at once, like the target of a leadership transfer.
// Votes, terms and log checks are as in any election.
func (c *consensus) campaign(ctx context.Context) {
	limited, cancel := context.WithTimeout(ctx, c.patience())
	defer cancel()
	err := errAbstains
	if c.self.role().votes() {
		err = c.trans.campaign(limited)
	}
	if err != nil && ctx.Err() == nil {
		c.log.Warn("cannot start an election", "error", err)
	}
}

// voteFor makes this node vote for the leader of a term. Raft stores the vote on disk.
func (c *consensus) voteFor(ctx context.Context, leader string, term uint64) error {
	r, err := c.trans.inject(ctx, &raft.RequestVoteRequest{RPCHeader: header(leader), Term: term, LastLogTerm: term, LastLogIndex: math.MaxUint64})
	if err != nil {
		return err
	}
	if vote, ok := r.Response.(*raft.RequestVoteResponse); !ok || !vote.Granted {
		return peer.ErrNotLeader // there is a newer one
	}
	return nil
}

// elections returns the channel that says when this node's leadership begins and ends.
func (c *consensus) elections() <-chan bool { return c.leaderships }

// stall makes a leader fall silent, or lets it act again. Without heartbeats and without their
// streams, the followers do not take a stalled node for a healthy leader.
func (c *consensus) stall(stalled bool) {
	defer c.moved.Fire()
	if stalled {
		c.successor.Store(new(string))
		c.stream.port.Cut(kindRaft)
	} else {
		c.successor.Store(nil)
		if !c.status().leads() {
			return // another node has taken over
		}
	}
	select { // Raft has not noticed this change of leadership
	case c.leaderships <- !stalled:
	case <-c.ctx.Done():
	}
}

// setAside makes this node fall silent as a leader and as a candidate, or lets it act again. It still votes and follows.
// Without its streams, its Raft steps down when the lease runs out.
func (c *consensus) setAside(isAside bool) {
	c.isAside.Store(isAside)
	if isAside {
		c.stream.port.Cut(kindRaft)
	}
}

// tellToCampaign sends a follower the last message of a leadership transfer. Raft's own
// transfer needs its main loop, which waits for the disk.
func (c *consensus) tellToCampaign(name string) error {
	c.yieldTerm()
	c.trans.CloseStreams() // the stall has cut the idle ones, and the transport would not notice
	req := &raft.TimeoutNowRequest{RPCHeader: header(c.cfg.Name)}
	return c.trans.NetworkTransport.TimeoutNow(raft.ServerID(name), raftAddress(name), req, &raft.TimeoutNowResponse{})
}

// writeTime returns how long the write of entries, the term or a vote has been running, 0 when none is.
func (c *consensus) writeTime() time.Duration {
	if !c.status().started {
		return 0
	}
	return max(c.files.logs.watch.running(), c.withdrawal.voteWatch.running())
}

// stuckFor returns how long the write or the apply has been running, 0 when none is.
func (c *consensus) stuckFor() time.Duration { return max(c.writeTime(), c.replica.watch.running()) }

// refusals returns how many appends this node has refused. excused is true while its disk is
// busy or failing, or while it installs a snapshot.
func (c *consensus) refusals() (count int64, excused bool) {
	isDiskTroubled := c.stuckFor() > 0 || c.files.logs.failing.Load() || c.status().isWithdrawn()
	return c.trans.refused.Load(), isDiskTroubled || c.trans.installing.Load()
}

// patience returns how long this node currently waits for a leader. A node that cannot write its
// log waits longer: it would win election after election, and lose each term with its first entry.
// So does the only voter of an old configuration: each of its campaigns raises the term, which the real candidates must reach.
func (c *consensus) patience() time.Duration {
	campaignsInVain := len(c.servers().voters()) == 1 && c.servers().isVoter(c.cfg.Name) && !c.mayElectItself()
	if c.files.logs.failing.Load() || campaignsInVain {
		return 2 * c.cfg.Timing.Patience
	}
	return c.cfg.Timing.patience(c.trans.silence.longest(time.Now()))
}

// watchLostVote makes this node a candidate when only it has the entry that takes its vote
// away. The others still need that vote, and their logs are too short to get it. Raft's rules
// have such a node campaign without counting itself, commit the entry, and step down (Ongaro's
// thesis, 4.2.2). hashicorp/raft does all of that except beginning the campaign.
func (c *consensus) watchLostVote(ctx context.Context) {
	for blocked := false; async.Sleep(ctx, c.cfg.Timing.Patience); {
		before := blocked // the others get time to do without this node
		if blocked = c.blocksElection(c.trans.candidate.Swap(nil)); blocked && before {
			c.log.Warn("the leader failed while demoting this node; starting an election to complete the change")
			c.campaign(ctx)
		}
	}
}

// blocksElection reports whether a candidate has asked for a vote that this node has lost by an
// uncommitted entry, which the candidate lacks.
func (c *consensus) blocksElection(candidate *raft.RequestPreVoteRequest) bool {
	s := c.status()
	if candidate == nil || hasLeader(c) || s.state != raft.Follower || c.servers().isVoter(c.cfg.Name) {
		return false
	}
	for index := s.last; index > max(s.commit, c.replica.ownPosition()); index-- {
		var l raft.Log
		if c.files.logs.GetLog(index, &l) != nil {
			return false
		}
		if l.Type == raft.LogConfiguration {
			return candidate.LastLogTerm < l.Term || candidate.LastLogTerm == l.Term && candidate.LastLogIndex < index
		}
	}
	return false
}

// shortenLongLog takes a snapshot that is already due when the node starts. Raft first checks for that after
// SnapshotInterval, so a node that keeps restarting sooner would replay a longer log each time.
func (c *consensus) shortenLongLog(committed uint64) {
	covered, err := c.files.logs.covered()
	if err == nil && committed > covered && committed-covered >= c.cfg.Timing.SnapshotThreshold {
		c.shortenLog(committed)
	}
}

// shortenLog takes a Raft snapshot that covers an entry, so that the next start does not read the entry again.
// An earlier snapshot does not count, because it may hold the state from before a healing.
func (c *consensus) shortenLog(index uint64) {
	c.futures.Go(func() {
		if !c.awaitDelivery(index) {
			return
		}

		backoff := async.Backoff{First: retryWaitMax, Max: c.cfg.Timing.SnapshotInterval}
		for wait := backoff.First; async.Sleep(c.ctx, wait); wait = backoff.Next(wait) {
			if err := c.raft.Load().Snapshot().Error(); err != nil {
				c.log.Info("cannot take a Raft snapshot yet", "error", err)
				continue
			}
			newest, err := c.files.logs.newestSnapshot()
			isOwn := newest.index <= c.raft.Load().AppliedIndex() // and not a leader's that could not be restored
			if err == nil && newest.index >= index && isOwn {
				c.files.logs.raiseFloor(newest, c.replica.spans.get()) // the entries may be why the state had to heal
				return
			}
		}
	})
}

// awaitDelivery waits until Raft has queued an entry for the applier, which after a start happens only once there
// is a leader. It reports false if the node stops first.
func (c *consensus) awaitDelivery(index uint64) bool {
	for {
		if r := c.raft.Load(); r != nil && r.AppliedIndex() >= index {
			return true
		}
		if !async.Sleep(c.ctx, retryWaitMax) {
			return false
		}
	}
}

// announce tells this node's Raft that an entry of the leader's own term is committed. The
// leader would send the same message itself a little later.
func (c *consensus) announce(ctx context.Context, n notice) {
	if !c.forks.trusts(leaderID{n.leader, n.term}) {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, c.cfg.Timing.Heartbeat)
	defer cancel()
	// An error means that Raft is busy or stopping.
	_, _ = c.trans.inject(ctx, &raft.AppendEntriesRequest{
		RPCHeader: header(n.leader), Term: n.term, PrevLogEntry: n.index, PrevLogTerm: n.term, LeaderCommitIndex: n.index,
	})
}

// arrived returns the newest entry that was given to the log store, and a channel that closes
// with the next one.
func (c *consensus) arrived() (uint64, <-chan struct{}) {
	coming := c.files.logs.coming.Wait()
	return c.files.logs.arrived.Load(), coming
}
