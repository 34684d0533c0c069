package cluster

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/fsm"
)

// PoisonOn makes the dry run of a command panic, as a bug in it would.
func (c *Cluster) PoisonOn(poison func(fsm.Envelope) bool) {
	c.writes.committer.(*forwarder).dryRun = func(s *fsm.State, list []fsm.Envelope, now time.Time) map[int]error {
		bad := map[int]error{}
		for k, env := range list {
			if poison(env) {
				bad[k] = fsm.Errorf(fsm.Internal, "command", env.Name, "panicked in its dry run")
			}
		}
		return bad
	}
}

// Diverge replaces a node's state by another, as damaged memory would.
func (c *Cluster) Diverge(change func(*fsm.State) *fsm.State) {
	c.applier.mu.Lock()
	defer c.applier.mu.Unlock()
	c.machine.Replace(change(c.machine.State()))
}

// Refuses reports whether the node would not take a process of a node in again.
func (c *Cluster) Refuses(name string, incarnation uint64) bool {
	return c.wasRemoved(name, incarnation)
}

// ForgetBatch makes a node forget what it waits for, so that it learns the
// outcome from the leader only: as after a snapshot that covers the entry.
func (c *Cluster) ForgetBatch() {
	c.applier.settler = nobody{}
}

// SnapshotNow takes a Raft snapshot.
func (c *Cluster) SnapshotNow() error {
	err := c.consensus.raft.Load().Snapshot().Error()
	if errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return nil
	}
	return err
}

// MemberView is a memberView for the table test of plan.
type MemberView struct {
	Name, Zone, Peer, Address           string
	Status                              MemberStatus
	Since                               time.Time
	Known, Server, Voter, Never, Caught bool
	Self, Kept, Sick                    bool
}

// Plan names the step that plan chooses.
func Plan(list []MemberView, now time.Time, maxVoters int, grace time.Duration) string {
	members := make([]memberView, len(list))
	for i, m := range list {
		members[i] = memberView{
			name: m.Name, zone: m.Zone, peer: m.Peer, status: m.Status, since: m.Since, known: m.Known,
			server: m.Server, voter: m.Voter, address: m.Address, never: m.Never, caught: m.Caught, self: m.Self, kept: m.Kept, sick: m.Sick,
		}
	}
	s := plan(members, now, maxVoters, grace)
	names := map[stepAction]string{stepAdd: "add ", stepReaddress: "readdress ", stepPromote: "promote ", stepDemote: "demote ", stepRemove: "remove ", stepWait: "keep "}
	if s.action == stepNone {
		return ""
	}
	return names[s.action] + s.member.name
}

// NewPipeline is the pipeline to a follower, round one of Raft's transport.
func NewPipeline(inner raft.AppendPipeline, wg *sync.WaitGroup) raft.AppendPipeline {
	return newPipeline(inner, wg, func(raft.AppendFuture) {})
}

// Configured returns the addresses in Raft's configuration.
func (c *Cluster) Configured() map[string]string {
	addrs := map[string]string{}
	for _, s := range c.consensus.servers() {
		addrs[string(s.ID)] = string(s.Address)
	}
	return addrs
}

// GossipLog takes the lines that memberlist logs.
func GossipLog(log *slog.Logger) io.Writer { return &prefixWriter{log: log} }

// RaftLog takes the lines that Raft logs.
func RaftLog(log *slog.Logger) hclog.Logger { return &raftLogger{log: log, peers: &seldom{}} }

// Knows reports whether the node has heard of a process of a node.
func (c *Cluster) Knows(name string, incarnation uint64) bool {
	row, _ := c.dir.get(name)
	return row.Inc == incarnation
}

// MedianClock is medianClock: how far the cluster's time is to be ahead, of
// clocks and a log that are ahead by so much.
var MedianClock = medianClock

// Clock is the cluster's time of a node.
type Clock struct{ k *clock }

// NewClock returns the time of a node with a machine's clock.
func NewClock(wall func() time.Time) Clock { return Clock{newClock(wall)} }

// Applied takes the time of an entry.
func (c Clock) Applied(t time.Time) { c.k.applied(t) }

// Lead makes the node the leader.
func (c Clock) Lead() { c.k.lead(true) }

// Heard records a member's clock.
func (c Clock) Heard(node string, t time.Time) { c.k.heard(node, t) }

// Adjust brings the time nearer to the members' clocks, of which quorum must be known.
func (c Clock) Adjust(quorum int) { c.k.adjust(quorum) }

// Ahead returns how far the time is ahead of the members' clocks.
func (c Clock) Ahead() (time.Duration, bool) { return c.k.ahead() }

// Now returns the cluster's time.
func (c Clock) Now() time.Time {
	t, _ := c.k.now()
	return t
}

// Silence measures for how long leaders were not heard that led on.
type Silence struct{ silence }

// Note takes a heartbeat.
func (s *Silence) Note(leader string, term uint64, now time.Time) { s.note(leader, term, now) }

// NoteDeposed takes a heartbeat of an earlier term than the node's.
func (s *Silence) NoteDeposed(t Timing, leader string, term uint64, now time.Time) {
	s.noteDeposed(leader, term, now, t.Patience)
}

// PatienceAt is how long a follower waits for its leader after these silences.
func (s *Silence) PatienceAt(t Timing, now time.Time) time.Duration {
	return t.patience(s.longest(now))
}

// Growth notices that nodes join a large cluster.
type Growth struct{ growth }

// Note takes the sizes of the address book, of its living part and of Raft's configuration.
func (g *Growth) Note(known, living, servers int, now time.Time) bool {
	return g.note(known, servers, func() int { return living }, now)
}

// TimersOf returns Raft's heartbeat timeout and lease for a node that is described by words.
func TimersOf(t Timing, words ...string) (heartbeat, lease time.Duration) {
	is := func(word string) bool { return slices.Contains(words, word) }
	want := t.timers(timerCase{
		leads: is("leads"), hasLeader: !is("leaderless"), isLarge: is("large"), isPaced: is("paced"), isGrowing: is("growing"), patience: t.Heartbeat,
	})
	return want.heartbeat, want.lease
}

// LateNetwork is the machine's own network. While Held is locked, nothing comes
// back on the streams that were dialled.
type LateNetwork struct {
	tcpNetwork
	Held sync.RWMutex
}

// NewLateNetwork returns one that is not held.
func NewLateNetwork() *LateNetwork {
	return &LateNetwork{log: slog.New(slog.DiscardHandler)}
}

// Dial implements [Network].
func (n *LateNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := n.tcpNetwork.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return &lateConn{Conn: conn, held: &n.Held}, nil
}

type lateConn struct {
	net.Conn
	held *sync.RWMutex
}

// Read returns what came in once the network is not held.
func (c *lateConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.held.RLock()
	defer c.held.RUnlock()
	return n, err
}

// CheckBolt says what is wrong with the pages of a Raft store's file.
var CheckBolt = checkBolt

// ReplaceNewest deletes the newest applied entry, and any after it, as Raft does
// before it takes others.
func (c *Cluster) ReplaceNewest() error {
	last, err := c.consensus.files.logs.LastIndex()
	if err != nil {
		return err
	}
	return c.consensus.files.logs.DeleteRange(c.position(), last)
}

// RefuseComparisons makes every comparison with a node fail.
func (c *Cluster) RefuseComparisons() {
	c.Handle(methodCompare, func(context.Context, []byte) ([]byte, error) {
		return nil, fsm.Errorf(fsm.Unavailable, "method", methodCompare, "has failed")
	})
}

// ClosePort ends the node's streams to others, while its gossip goes on.
func (c *Cluster) ClosePort() { c.peers.port.Close() }

// HearNewcomer returns a request for a vote as a node's Raft sees it.
var HearNewcomer = hearNewcomer

// AwaitFuture is awaitFuture.
var AwaitFuture = awaitFuture

// NewLogStore puts a logStore before a store; lost is told when Raft would have
// to be started again.
func NewLogStore(below raft.LogStore, snaps raft.SnapshotStore, lost func(error)) raft.LogStore {
	return newLogStore(below, snaps, onLost(lost))
}

type onLost func(error)

func (f onLost) lostPlace(err error)  { f(err) }
func (onLost) diskFailed(error)       {}
func (onLost) appended(time.Duration) {}

func (onLost) replaces(_, _ uint64, _ bool) error { return nil }

// CachedBytes is the size of a logStore's cache.
func CachedBytes(s raft.LogStore) int { return s.(*logStore).bytes }

// NewGather returns the decision of a gather on a queue: a batch that took the
// usual time was answered a while ago and left others waiting.
func NewGather(answered, left int, usual, ago time.Duration) func(queued, flying int, since time.Duration) time.Duration {
	var g gather
	now := time.Now()
	then := now.Add(-ago)
	g.answered(flight{answered, then.Add(-usual)}, left, then)
	return func(queued, flying int, since time.Duration) time.Duration {
		f := flight{size: flying}
		if flying > 0 {
			f.since = now.Add(-since)
		}
		return g.hold(queued, f, now)
	}
}

// EmptyReplica returns the WaitIndex of a replica without entries, and a function that halts it
// and lets it heal.
func EmptyReplica() (waitIndex func(context.Context, uint64) (*fsm.State, error), haltAndHeal func()) {
	r := newReplica(nil, nil)
	return r.WaitIndex, func() {
		r.stop.Store(&stopReason{err: errDiverged})
		r.stop.Store(nil)
	}
}

// The proposer, with its writes and batches.
type (
	Proposer = proposer
	Write    = write
	Batch    = batch
)

// The events of a proposer.
var (
	Add     = (*proposer).add
	Seal    = (*proposer).seal
	Send    = (*proposer).send
	Refused = (*proposer).refused
	Lost    = (*proposer).lost
	Settle  = (*proposer).settle
	GiveUp  = (*proposer).giveUp
	Close   = (*proposer).close
	Idle    = (*proposer).idle
)

// NewWrite returns a write of a command.
func NewWrite(env fsm.Envelope) *Write { return &write{env: env} }

// ID returns the batch's id.
func (b *batch) ID() fsm.BatchID { return b.id }

// Answers passes on the new answers, as the shell does.
func (p *proposer) Answers(to func(fsm.Envelope, fsm.Result, error)) {
	for _, w := range p.answered {
		to(w.env, w.res, w.err)
	}
	p.answered = nil
}

// DirFormatAt is the format of a new data directory once it has a feature level.
func DirFormatAt(level int) int {
	id := identity{Format: dirFormatFirst}
	id.setLevel(level)
	return id.Format
}

// RecordedLevel is the feature level that the next start finds in the data directory.
func (c *Cluster) RecordedLevel() int {
	id, _ := loadIdentity(c.cfg.Storage, c.cfg.DataDir, c.cfg.Name)
	return id.Level
}

// TransferUnchecked gives Raft a transfer without checking the target.
func (c *Cluster) TransferUnchecked(to string) {
	_ = c.consensus.raft.Load().LeadershipTransferToServer(raft.ServerID(to), "unused").Error()
}

// CheckArtifacts is checkArtifacts.
var CheckArtifacts = checkArtifacts

// CheckShards is checkShards.
var CheckShards = checkShards

// RemoveUnchecked is the leader's removal of a node whose volume arrived after the checks.
func (c *Cluster) RemoveUnchecked(ctx context.Context, name string) error {
	return c.members.removeHere(ctx, fsm.RemoveNode{Node: name}, mustBeHealthy)
}

// BoundCommit corrects an append before Raft gets it.
var BoundCommit = boundCommit

// GrantsVote asks this node's Raft for its vote. last is both the index and the term of the candidate's last entry.
func (c *Cluster) GrantsVote(ctx context.Context, candidate string, term, last uint64) bool {
	r, err := c.consensus.trans.inject(ctx, &raft.RequestVoteRequest{
		RPCHeader: header(candidate), Term: term, LastLogIndex: last, LastLogTerm: last, LeadershipTransfer: true,
	})
	return err == nil && r.Response.(*raft.RequestVoteResponse).Granted
}

// LoseElectionTo makes the node a candidate, and gives it one heartbeat of another node in the same term.
func (c *Cluster) LoseElectionTo(ctx context.Context, winner string) error {
	trans := c.consensus.trans
	if err := trans.campaign(ctx); err != nil {
		return err
	}
	if _, err := trans.inject(ctx, &raft.AppendEntriesRequest{RPCHeader: header(winner)}); err != nil { // waits until Raft has begun the election
		return err
	}
	_, err := trans.inject(ctx, &raft.AppendEntriesRequest{RPCHeader: header(winner), Term: c.consensus.status().term})
	return err
}

// InstallSnapshot gives the node a state as Raft does with a leader's snapshot.
func (c *Cluster) InstallSnapshot(s *fsm.State) error {
	var b bytes.Buffer
	if err := writePositioned(&b, s); err != nil {
		return err
	}
	return raftFSM{applier: c.applier}.Restore(io.NopCloser(&b))
}

// Dropouts finds the followers that fall silent and return.
type Dropouts = dropouts

// Note records a voter's response, and reports whether it ends a dropout.
func (d *dropouts) Note(follower string, term uint64, now time.Time) bool {
	return d.note(follower, term, now, dropoutAfter)
}

// SnapshotIndex returns the index of the newest Raft snapshot, or 0.
func (c *Cluster) SnapshotIndex() (uint64, error) { return c.consensus.files.logs.covered() }

// CheckStores is what a node does with its stores before Raft reads them.
var CheckStores = checkStores

// RefuseStatusFor makes the calls that read this node's clock fail for a while. Raft is not affected.
func (c *Cluster) RefuseStatusFor(d time.Duration) {
	until := time.Now().Add(d)
	c.peers.port.Handle(methodStatus, func(ctx context.Context, req []byte) ([]byte, error) {
		if time.Now().Before(until) {
			return nil, context.DeadlineExceeded
		}
		return callStatus.Handler(c.peers.serveStatus)(ctx, req)
	})
}

// Progress is a node's response in a survey of logs.
type Progress = progress

// FindLogless evaluates such a survey.
var FindLogless = findLogless
