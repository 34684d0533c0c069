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
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/shared/safeguard"
)

const (
	// currentFor is for how many times Timing.Patience after it last had all commits a node follows a new leader without
	// a comparison. That covers the slowest failover.
	currentFor = 4
	// compareFor is how long comparisons may fail before the node follows without one. It may be unable to dial the leader.
	compareFor = 5 * time.Second
)

// errForked is why a node has stopped applying the log while it waits for its admission.
var errForked = errors.New("its state has changes that the leader lacks; it rejoins once the other voters have a quorum without it")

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
	startAnew() error
}

// forkGuard saves what this node has and its leader lacks, before Raft replaces it. Such a fork of the history needs a
// voter whose disk was reverted. See ADR 116.
//
//	a leader's message ──this node is current, and the message only appends──► Raft
//	        ▼
//	compare with the leader ──it has everything, or nobody can tell──────────► Raft
//	        ├─it lacks only the tail─► save, if it may have been committed───► Raft
//	        └─it lacks more──────────► save, serve no reads ──admitted──► restart with an empty log
//	                                     └─not admitted soon────────────────► Raft, and ask again
type forkGuard struct {
	*process
	raft     raftView
	files    *raftFiles
	peers    stateSource
	rejoiner rejoiner
	// halt stops the applier, so that the node serves no reads.
	halt func(why error)

	// turn holds a token during a comparison. cleared is the leader of the last one.
	turn    chan struct{}
	cleared atomic.Pointer[clearance]
	// failingSince is when comparisons with the leader failing began to fail. Both belong to the holder of the turn.
	failing      clearance
	failingSince time.Time
	// isUnproven says that the last comparison gave no result.
	isUnproven atomic.Bool
	// isSaved says that this process has saved committed entries, and isRejoining that it keeps asking for admission.
	isSaved, isRejoining atomic.Bool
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
	case !isAppend:
		return g.cfg.Omit.Has(safeguard.SaveLostLog)
	case g.isCleared(l):
		return true
	case isHeartbeat(req):
		return l.term > g.raft.status().term || g.trusts(l)
	}
	return g.trusts(l) && req.PrevLogEntry >= g.replica.ownPosition()
}

// clear returns nil once Raft may have a leader's message. A snapshot is always compared first.
func (g *forkGuard) clear(ctx context.Context, command any) error {
	select {
	case g.turn <- struct{}{}:
		defer func() { <-g.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}

	if g.passes(command) {
		return nil
	}
	l, _ := senderOf(command)
	return g.check(ctx, l)
}

// clearSoon begins a comparison with a leader, unless one is running.
func (g *forkGuard) clearSoon(l leaderID) {
	select {
	case g.turn <- struct{}{}:
	default:
		return
	}

	g.wg.Go(func() {
		defer func() { <-g.turn }()
		if !g.isCleared(l) {
			_ = g.check(g.ctx, l) // the next message tries again
		}
	})
}

// verdict is what a comparison has shown.
type verdict struct {
	// lost is the index of the first compared entry that the leader lacks, or 0.
	lost uint64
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

	v := verdict{lost: entries[first].Index}
	v.isCommitted = first == 0 || v.lost <= committed
	v.mustRejoin = v.isCommitted || lastTerm >= leaderTerm || slices.Contains(found, entryDiffers)
	return v
}

// check compares this node with a leader, and saves what that lacks. After an error, Raft must not hear the leader.
func (g *forkGuard) check(ctx context.Context, l leaderID) error {
	if !g.raft.status().started {
		return errNotInRaft
	}

	cleared := g.clearanceOf(l)
	state, end, committed := g.replica.State(), g.raft.lastEntry(), g.files.logs.committed.Load()
	entries := g.history().newest(state, end.index)
	if state.Index() == 0 && len(entries) == 1 { // nothing to lose
		g.cleared.Store(&cleared)
		return nil
	}

	found, err := g.compare(ctx, l, slices.Concat(entries, g.keptFork()))
	switch {
	case err == nil:
		g.failing = clearance{}
		g.isUnproven.Store(found[0] == entryUnknown)
		v := judgeFindings(entries, found[:len(entries)], committed, end.term, l.term)
		v.mustRejoin = v.mustRejoin || slices.ContainsFunc(found[len(entries):], finding.isLost)
		err = g.act(ctx, l, v, state, end.index)
	case errors.Is(err, peer.ErrNotLeader) && l.term < g.raft.status().term:
		return nil // Raft tells it that it was deposed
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

// keptFork returns the lost entry that [forkGuard.rememberFork] has recorded, if it is still a part of this node's history.
func (g *forkGuard) keptFork() []entryID {
	fork := []entryID{g.self.identity().Fork}
	if fork[0].Index == 0 {
		return nil
	}

	found, err := g.history().find(fork, g.raft.status().last)
	if err == nil && found[0] != entryPresent {
		return nil
	}
	return fork
}

// yields reports whether this node leaves elections to others, because its state has lost changes. That is bounded: only
// nodes of its own history may be left.
func (g *forkGuard) yields() bool {
	return time.Since(g.created) < g.cfg.Timing.Stuck && len(g.keptFork()) > 0
}

// rememberFork records an entry of a loss for later processes. Raft may append a leader's entries before this node is
// admitted. After a restart, its last entries would then pass a comparison although its state has the lost changes.
func (g *forkGuard) rememberFork(loss Loss) error {
	if len(g.keptFork()) > 0 {
		return nil
	}

	fork := g.history().lastingEntry(loss.From, loss.To)
	return g.self.save(func(id *identity) { id.Fork = fork })
}

// givesUp reports whether another attempt to compare is pointless after an error. Releases up to 0.5.0 lack the call.
func (g *forkGuard) givesUp(leader clearance, err error) bool {
	if refusal, is := errors.AsType[*fsm.Error](err); is && refusal.Noun == "method" && refusal.Kind == fsm.Unavailable {
		return true
	}
	if errors.Is(err, peer.ErrNotLeader) {
		return false
	}

	if g.failing != leader {
		g.failing, g.failingSince = leader, time.Now()
	}
	return time.Since(g.failingSince) >= compareFor
}

// act saves and rejoins as a verdict demands. The log of the judged state ends at index last.
func (g *forkGuard) act(ctx context.Context, l leaderID, v verdict, state *fsm.State, last uint64) error {
	if err := g.saveLost(ctx, l, v, state, last); err != nil {
		async.Sleep(ctx, g.cfg.Timing.Reconcile) // each attempt replays the log
		return err
	}
	if !v.mustRejoin || g.isRejoining.Load() {
		return nil
	}

	g.halt(errForked)
	if g.rejoinSoon(ctx, l.name) {
		return ErrRestart
	}
	g.rejoinLater()
	return ctx.Err()
}

// saveLost saves the entries that a leader lacks, unless they are the usual tail of a leader that has failed.
func (g *forkGuard) saveLost(ctx context.Context, l leaderID, v verdict, state *fsm.State, last uint64) error {
	if v.lost == 0 || g.isSaved.Load() || (!v.mustRejoin && !g.mayHaveCommittedTail(state)) {
		return nil
	}

	from := v.lost
	if from <= state.Index() {
		from = g.findFork(ctx, l, v.lost)
	}
	loss := g.history().lossFrom(from, last, state)
	loss.IsCommitted = v.isCommitted
	loss.IsRoutine = !loss.IsCommitted && !loss.concernsUsers()
	return g.save(g.withCurrent(ctx, l.name, loss))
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
	if err := g.rememberFork(loss); err != nil {
		return fmt.Errorf("cannot write the identity file: %w", err)
	}
	g.isSaved.Store(true)
	g.met.replaced.Inc()
	g.log.Error("COMMITTED ENTRIES ARE BEING DELETED: the leader lacks entries that this node has applied; acknowledged writes may be lost",
		"from", loss.From, "to", loss.To)
	return nil
}

// rejoinSoon reports whether a leader has admitted this node within a few seconds; the node then restarts.
func (g *forkGuard) rejoinSoon(ctx context.Context, leader string) bool {
	ctx, cancel := context.WithTimeout(ctx, max(defaultProposeWait, 2*g.cfg.Timing.PeerTimeout))
	defer cancel()

	for !g.rejoin(ctx, leader) {
		if !async.Sleep(ctx, g.cfg.Timing.Heartbeat) {
			return false
		}
	}
	return true
}

// rejoinLater asks each leader for admission until one agrees. Meanwhile the node stays in Raft, because the leader needs
// it for a quorum.
func (g *forkGuard) rejoinLater() {
	if g.isRejoining.Swap(true) {
		return
	}

	g.wg.Go(func() {
		for led := time.Now(); async.Sleep(g.ctx, async.Jitter(g.cfg.Timing.Reconcile)); {
			leader, _ := g.raft.leader()
			switch {
			case leader != "" && leader != g.cfg.Name:
				led = time.Now()
				if g.rejoin(g.ctx, leader) {
					return
				}
			case time.Since(led) > g.cfg.Timing.Stuck: // only the nodes of its own history may be left
				g.fail(fmt.Errorf("%w: the leader that lacked its entries is gone", ErrRestart))
				return
			}
		}
	})
}

// rejoin gives up the log only after the admission, unlike a node with a damaged log. Two nodes that waited outside of
// Raft would leave no quorum to admit either.
func (g *forkGuard) rejoin(ctx context.Context, leader string) bool {
	_, err := g.rejoiner.askToBeAdmitted(ctx, leader)
	return err == nil && g.rejoiner.startAnew() == nil
}

// beforeReplacing is called before Raft deletes the entries from an index on. If the node has applied some, it saves
// them and restarts without their effects. That covers a leader with which no comparison was possible.
func (g *forkGuard) beforeReplacing(from, to uint64, isInSnapshot bool) error {
	state := g.replica.State()
	if from > g.replica.ownPosition() {
		return nil
	}

	wereApplied := g.history().has(state.Index(), state.Term()) // a state from another node passes over the log
	if wereApplied && !g.isSaved.Load() {
		loss := g.history().lossFrom(from, to, state)
		loss.IsCommitted = true
		leader, _ := g.raft.leader()
		if err := g.save(g.withCurrent(g.ctx, leader, loss)); err != nil {
			return err
		}
	}

	switch {
	case !isInSnapshot:
		g.fail(fmt.Errorf("%w: committed entries were replaced", ErrRestart))
	case wereApplied: // a restart would read their effects from the snapshot
		g.halt(errForked)
		g.rejoinLater()
	}
	return nil
}

// saveUnproven is called before a state is given up in a way that a fork would explain. It saves the state, unless a
// comparison has settled that. current is the cluster's state, or nil.
func (g *forkGuard) saveUnproven(current *fsm.State) error {
	if !g.isUnproven.Load() || g.isSaved.Load() {
		return nil
	}

	state := g.replica.State()
	return g.save(Loss{To: state.Index(), State: state, IsPartial: true, Current: current})
}
