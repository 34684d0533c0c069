package cluster

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sort"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/cluster/safeguard"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

const (
	// currentFor is for how many times Timing.Patience after it last had all commits a node follows a new leader without
	// a comparison. That covers the slowest failover.
	currentFor = 4
	// compareFor is how long comparisons may fail before the node follows without one. It may be unable to dial the leader.
	compareFor = 5 * time.Second
)

var (
	// errForked is why a node has stopped applying the log while it waits for its admission.
	errForked = errors.New("its state has changes that the leader lacks; it is about to rejoin with an empty log")
	// errOutdated refuses a message whose sender has stopped leading during the comparison.
	errOutdated = errors.New("the leader has changed during the comparison of the logs")
)

// leaderID names the sender of a Raft message.
type leaderID struct {
	name string
	term uint64
}

// clearance names a period of leadership. With a reverted disk, even one node can lead twice in a term.
type clearance struct {
	leaderID
	incarnation uint64
}

// senderOf returns the leader that has sent a Raft message, and false for other messages.
func senderOf(command any) (leaderID, bool) {
	switch req := command.(type) {
	case *raft.AppendEntriesRequest:
		return leaderID{string(req.ID), req.Term}, true
	case *raft.InstallSnapshotRequest:
		return leaderID{string(req.ID), req.Term}, true
	}
	return leaderID{}, false
}

// rejoiner lets this node begin again with an empty log.
type rejoiner interface {
	askToBeAdmitted(ctx context.Context, leader string) (notice, error)
	startAnew(kept discardedLog) error
}

// suspender stops the applier, so that the node serves no reads, and lets it continue.
type suspender interface {
	suspend()
	resume() bool
}

// forkGuard saves what this node has and its leader lacks, before Raft replaces it. Such a fork of the history needs a
// voter whose disk was reverted. See ADR 11.
//
//	a leader's message ──this node is current, and the message only appends──► Raft
//	        ▼
//	compare with the leader ──it has everything, or nobody can tell──────────► Raft
//	        ├─it lacks only the tail─► save, if it may have been committed───► Raft
//	        └─it lacks more──────────► save, serve no reads ──admitted──► restart with an empty log
//	                                     ├─not admitted soon────────────► the same, but stay a voter
//	                                     └─that leader is gone──────────► serve again, and compare with the next
type forkGuard struct {
	*process
	raft     raftView
	files    *raftFiles
	peers    stateSource
	rejoiner rejoiner
	applier  suspender

	// turn holds a token during a comparison. cleared is the leader of the last one.
	turn    chan struct{}
	cleared atomic.Pointer[clearance]
	// failingSince is when comparisons with the leader failing began to fail. Both belong to the holder of the turn.
	failing      clearance
	failingSince time.Time
	// pending is the call of the last comparison, which may have ended.
	pending atomic.Pointer[pendingComparison]
	// isUndialled says that the last comparison with the awaited leader could not even be sent.
	isUndialled atomic.Bool
	// isUnproven says that the last comparison gave no result.
	isUnproven atomic.Bool
	// yieldsUntil ends the time in which a comparison keeps this node from asking for votes. It is nil between comparisons.
	yieldsUntil atomic.Pointer[time.Time]
	// awaited is the leader of the last comparison, and awaitedUntil the yieldsUntil of the first one with it. Both belong to
	// the holder of the turn.
	awaited      clearance
	awaitedUntil time.Time
	// saved is the last entry of the state that this process has saved with committed entries.
	saved atomic.Pointer[logEnd]
}

func newForkGuard(p *process, r raftView, files *raftFiles, peers stateSource) *forkGuard {
	return &forkGuard{process: p, raft: r, files: files, peers: peers, turn: make(chan struct{}, 1)}
}

func (g *forkGuard) history() history { return history{g.files.logs, &g.replica.spans} }

// isCleared reports whether this node has compared itself with a leader.
func (g *forkGuard) isCleared(l leaderID) bool {
	cleared := g.cleared.Load()
	return g.cfg.Omit.Has(safeguard.SaveLostLog) || (cleared != nil && *cleared == g.clearanceOf(l))
}

func (g *forkGuard) clearanceOf(l leaderID) clearance {
	row, _ := g.dir.get(l.name)
	return clearance{l, row.Inc}
}

// trusts reports whether a leader's word needs no comparison. That includes the next leader of a node that was
// current a moment ago, so that a failover waits for no call.
func (g *forkGuard) trusts(l leaderID) bool {
	isCurrent := time.Since(g.replica.asOf()) < currentFor*g.cfg.Timing.Patience
	return (isCurrent && !g.hasRestartedSince(g.replica.State(), l.name)) || g.isCleared(l)
}

// hasRestartedSince reports whether a state has registered another process of a node than the present one. That process
// may have started with another history.
func (g *forkGuard) hasRestartedSince(s *fsm.State, node string) bool {
	then, isRegistered := s.Nodes.Get(node)
	now, _ := g.dir.get(node)
	return isRegistered && then.Incarnation != now.Inc
}

// passes reports whether Raft may have a message without [forkGuard.clear].
func (g *forkGuard) passes(command any) bool {
	l, isOfLeader := senderOf(command)
	req, isAppend := command.(*raft.AppendEntriesRequest)
	switch {
	case !isOfLeader:
		return true
	case !isAppend, g.startsOver(req):
		return g.cfg.Omit.Has(safeguard.SaveLostLog)
	case g.isCleared(l):
		return true
	case isHeartbeat(req):
		return l.term > g.raft.status().term || g.trusts(l)
	}
	return g.trusts(l) && !g.isSuspended() && req.PrevLogEntry >= g.replica.ownPosition()
}

// startsOver reports whether an append begins at the first entry although this node has applied some. Raft sends that after
// it has found no common entry, and refuses it for ever if this node's log begins later.
func (g *forkGuard) startsOver(req *raft.AppendEntriesRequest) bool {
	return req.PrevLogEntry == 0 && len(req.Entries) > 0 && g.replica.ownPosition() > 0
}

// clear returns nil once Raft may have a leader's message. A snapshot is always compared first.
func (g *forkGuard) clear(ctx context.Context, command any) error {
	l, _ := senderOf(command)
	g.interruptFor(l)

	select {
	case g.turn <- struct{}{}:
		defer func() { <-g.turn }()
	case <-time.After(g.cfg.Timing.PeerTimeout): // the sender has given up, and may no longer lead
		return context.DeadlineExceeded
	case <-ctx.Done():
		return ctx.Err()
	}

	if g.passes(command) {
		return nil
	}
	return g.check(ctx, l)
}

// clearSoon begins a comparison with a leader, unless one is running.
func (g *forkGuard) clearSoon(l leaderID) {
	g.interruptFor(l)
	g.tryTurn(func() {
		if !g.isCleared(l) {
			_ = g.check(g.ctx, l) // the next message tries again
		}
	})
}

// tryTurn runs a function in the background while it holds the turn. It does nothing if the turn is taken.
func (g *forkGuard) tryTurn(do func()) {
	select {
	case g.turn <- struct{}{}:
	default:
		return
	}

	g.wg.Go(func() {
		defer func() { <-g.turn }()
		do()
	})
}

// verdict is what a comparison has shown.
type verdict struct {
	// lost is the first compared entry that the leader lacks, or zero.
	lost entryID
	// isCommitted says that this entry was committed.
	isCommitted bool
	// mustRejoin says that the node has applied lost entries, or that Raft would not replace them.
	mustRejoin bool
}

// judgeFindings evaluates a comparison of a node's last applied entry and those after it. committed is how far the log
// is known to be committed, and lastTerm the term of its last entry.
func judgeFindings(entries []entryID, found []finding, committed, lastTerm, leaderTerm uint64) verdict {
	first := slices.IndexFunc(found, finding.isLost)
	if first < 0 {
		return verdict{mustRejoin: lastTerm > leaderTerm}
	}

	v := verdict{lost: entries[first]}
	v.isCommitted = first == 0 || v.lost.Index <= committed
	v.mustRejoin = v.isCommitted || lastTerm >= leaderTerm || slices.Contains(found, entryDiffers)
	return v
}

// check compares this node with a leader, and saves what that lacks. After an error, Raft must not hear the leader.
func (g *forkGuard) check(ctx context.Context, l leaderID) error {
	if !g.raft.status().started || g.Err() != nil {
		return errNotInRaft
	}

	cleared := g.clearanceOf(l)
	defer g.yieldTo(cleared)()

	state, f, committed := g.replica.State(), g.forkWith(l), g.files.logs.committed.Load()
	entries := g.history().newest(state, f.end.index)
	if state.Index() == 0 && len(entries) == 1 { // nothing to lose
		g.cleared.Store(&cleared)
		return nil
	}

	found, err := g.compare(ctx, l, slices.Concat(entries, g.keptFork()))
	g.isUndialled.Store(errors.Is(err, peer.ErrNotSent))
	switch {
	case err == nil:
		g.failing = clearance{}
		g.isUnproven.Store(found[0] == entryUnknown)
		v := judgeFindings(entries, found[:len(entries)], committed, f.end.term, l.term)
		v.mustRejoin = v.mustRejoin || slices.ContainsFunc(found[len(entries):], finding.isLost)
		err = g.act(ctx, f, v, state)
	case errors.Is(err, peer.ErrNotLeader) && l.term < g.raft.status().term:
		return nil // Raft tells it that it was deposed
	case errors.Is(err, errOutdated): // no reason to follow without a comparison
	case g.givesUp(cleared, err):
		g.log.Debug("following a leader without comparing the logs", "leader", l.name, "error", err)
		g.isUnproven.Store(true)
		err = ctx.Err()
	}

	if err == nil {
		g.cleared.Store(&cleared)
	}
	return err
}

// keptFork returns the lost entry that a release up to 0.7.0 has recorded, if it is still a part of this node's history.
func (g *forkGuard) keptFork() []entryID {
	fork := []entryID{g.self.identity().Fork}
	if fork[0].Index == 0 {
		return nil
	}

	if g.history().find(fork, g.raft.status().last)[0] != entryPresent {
		return nil
	}
	return fork
}

// yieldTo keeps this node from asking for votes during a comparison, in which its Raft hears no leader. Two losers would
// otherwise depose the leader for which they are saving. That is bounded, because their saves may keep failing.
func (g *forkGuard) yieldTo(leader clearance) (end func()) {
	if g.awaited != leader {
		g.awaited, g.awaitedUntil = leader, time.Now().Add(g.cfg.Timing.Stuck)
		g.isUndialled.Store(false)
	}
	if leader.term >= g.raft.status().term {
		g.yieldsUntil.Store(new(g.awaitedUntil))
	}
	return func() { g.yieldsUntil.Store(nil) }
}

// yields reports whether this node leaves elections to others, because its state has lost changes or is being compared.
// For a kept fork that is bounded too: only nodes of its own history may be left. An order to campaign overrides
// only a comparison that cannot be sent, because a leader that cannot be called hands over in that way.
func (g *forkGuard) yields(isOrdered bool) bool {
	until := g.yieldsUntil.Load()
	isExcused := isOrdered && g.isUndialled.Load()
	isComparing := until != nil && time.Now().Before(*until) && !isExcused
	return isComparing || g.isSuspended() || (time.Since(g.created) < g.cfg.Timing.Stuck && len(g.keptFork()) > 0)
}

// givesUp reports whether another attempt to compare is pointless after an error.
func (g *forkGuard) givesUp(leader clearance, err error) bool {
	if errors.Is(err, peer.ErrNotLeader) {
		return false
	}

	if g.failing != leader {
		g.failing, g.failingSince = leader, time.Now()
	}
	return time.Since(g.failingSince) >= compareFor
}

// act saves and rejoins as a verdict about a state demands.
func (g *forkGuard) act(ctx context.Context, f fork, v verdict, state *fsm.State) error {
	if (v.lost.Index > 0 || v.mustRejoin) && g.isOutdated(f) {
		return errOutdated
	}
	if err := g.saveLost(ctx, f, v, state); err != nil {
		async.Sleep(ctx, g.cfg.Timing.Reconcile) // each attempt replays the log
		return err
	}
	if !v.mustRejoin {
		return nil
	}

	f.verdict = v
	return g.rejoin(ctx, f)
}

// saveLost saves the entries that a leader lacks, unless they are the usual tail of a leader that has failed.
func (g *forkGuard) saveLost(ctx context.Context, f fork, v verdict, state *fsm.State) error {
	if v.lost.Index == 0 || g.isSaved() || (!v.mustRejoin && !g.mayHaveCommittedTail(state)) {
		return nil
	}

	from := v.lost.Index
	if from <= state.Index() {
		from = g.findFork(ctx, f.leader, from)
	}
	loss := g.history().lossFrom(from, f.end.index, state)
	loss.IsCommitted = v.isCommitted
	loss.IsRoutine = !loss.IsCommitted && !loss.concernsUsers()
	return g.save(g.withCurrent(ctx, f.leader.name, loss))
}

// withCurrent adds the leader's state to a partial loss. That only helps to name what is lost, so it may fail.
func (g *forkGuard) withCurrent(ctx context.Context, leader string, loss Loss) Loss {
	if loss.IsPartial {
		ctx, cancel := context.WithTimeout(ctx, defaultProposeWait)
		defer cancel()
		loss.Current, _ = g.peers.fetchState(ctx, leader)
	}
	return loss
}

// mayHaveCommittedTail reports whether entries that the leader lacks can have been committed without this node's
// knowledge. A restart forgets the commit of the last append, and another voter can lose entries only by a restart.
func (g *forkGuard) mayHaveCommittedTail(s *fsm.State) bool {
	hasRestarted := func(voter string) bool { return !s.Nodes.Has(voter) || g.hasRestartedSince(s, voter) }
	return !g.self.role().isConfirmed() && slices.ContainsFunc(without(g.raft.servers().voters(), g.cfg.Name), hasRestarted)
}

// findFork returns the first index that a leader lacks, given one that it lacks. It returns 0 if the log does not show
// where the two histories part.
func (g *forkGuard) findFork(ctx context.Context, l leaderID, lost uint64) uint64 {
	first, err := g.files.logs.FirstIndex()
	if err != nil || first == 0 {
		return 0
	}

	entries := g.history().commands(first, lost, 0, math.MaxInt)
	fork := uint64(0)
	sort.Search(len(entries), func(k int) bool {
		found, err := g.compare(ctx, l, entries[k:k+1])
		if err == nil && found[0] == entryPresent {
			fork = max(fork, entries[k].Index+1)
		}
		return err != nil || found[0].isLost() // only the oldest entries are unknown
	})
	return fork
}

// save hands a loss to [Config.OnLoss].
func (g *forkGuard) save(loss Loss) error {
	if g.cfg.Omit.Has(safeguard.SaveLostLog) {
		return nil
	}
	if g.cfg.OnLoss != nil {
		if err := g.cfg.OnLoss(loss); err != nil {
			g.log.Error("cannot save entries that the leader lacks; this node does not follow it until they are saved", "error", err)
			return fmt.Errorf("saving entries that the leader lacks: %w", err)
		}
	}

	if loss.IsRoutine {
		return nil
	}
	if !loss.IsCommitted {
		g.log.Warn("the leader lacks entries of this node that may have been committed", "from", loss.From, "to", loss.To)
		return nil
	}
	g.log.Warn("saved committed entries that the leader lacks", "from", loss.From, "to", loss.To)
	g.saved.Store(&logEnd{loss.State.Term(), loss.State.Index()})
	return nil
}

// isSaved reports whether this process has saved its state. That ends when the node applies entries of another leader.
func (g *forkGuard) isSaved() bool {
	saved, state := g.saved.Load(), g.replica.State()
	return saved != nil && state.Index() <= saved.index && state.Term() <= saved.term
}

// reportDeletion logs and counts that this node gives up committed entries.
func (g *forkGuard) reportDeletion(last uint64) {
	g.met.replaced.Inc()
	g.log.Error("COMMITTED ENTRIES ARE BEING DELETED: the leader lacks entries that this node has applied; acknowledged writes may be lost", "to", last)
}

// beforeReplacing is called before Raft deletes the entries from an index on. If the node has applied some, it saves
// them and restarts without their effects. That covers a leader with which no comparison was possible.
func (g *forkGuard) beforeReplacing(from, to uint64, isInSnapshot bool) error {
	state := g.replica.State()
	if from > g.replica.ownPosition() {
		return nil
	}

	leader, _ := g.raft.leader()
	wereApplied := g.files.logs.has(state.Index(), state.Term()) // a state from another node passes over the log
	if wereApplied && !g.isSaved() {
		loss := g.history().lossFrom(from, to, state)
		loss.IsCommitted = true
		if err := g.save(g.withCurrent(g.ctx, leader, loss)); err != nil {
			return err
		}
	}

	if wereApplied && isInSnapshot { // a restart would read their effects from the snapshot
		l := leaderID{leader, g.raft.status().term}
		g.tryTurn(func() {
			f := g.forkWith(l)
			f.verdict = verdict{lost: lastApplied(state), isCommitted: true}
			_ = g.rejoin(g.ctx, f) // the next message tries again
		})
		return errForked
	}

	if wereApplied {
		g.reportDeletion(to)
	}
	if !isInSnapshot {
		g.fail(fmt.Errorf("%w: committed entries were replaced", ErrRestart))
	}
	return nil
}

// saveUnproven is called before a state is given up in a way that a fork would explain. It saves the state, unless a
// comparison has settled that. current is the cluster's state, or nil.
func (g *forkGuard) saveUnproven(current *fsm.State) error {
	if !g.isUnproven.Load() || g.isSaved() {
		return nil
	}

	state := g.replica.State()
	return g.save(Loss{To: state.Index(), State: state, IsPartial: true, Current: current})
}
