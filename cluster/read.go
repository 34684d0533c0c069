package cluster

import (
	"context"
	"encoding/binary"
	"errors"
	"runtime"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// reads answers from this node's state once it is as new as a reader asks.
type reads struct {
	*process
	raft     raftView
	peers    caller
	follower catcher
	// strong and weak share this node's requests to the leader. here is the leader's own
	// round, shared by all nodes.
	strong, weak, here *rounds
}

func newReads(p *process, view raftView, peers caller, f catcher) *reads {
	r := &reads{process: p, raft: view, peers: peers, follower: f}
	r.here = &rounds{ctx: p.ctx, wg: &p.wg, ask: r.readIndex}
	r.strong = &rounds{ctx: p.ctx, wg: &p.wg, ask: func(ctx context.Context) (notice, error) { return r.askLeader(ctx, methodReadIndex) }}
	r.weak = &rounds{ctx: p.ctx, wg: &p.wg, ask: func(ctx context.Context) (notice, error) { return r.askLeader(ctx, methodApplied) }}
	return r
}

// StrongState returns a state with every write that any node acknowledged before
// the call. It needs a quorum.
func (r *reads) StrongState(ctx context.Context) (*fsm.State, error) {
	s, err := r.readAt(ctx, r.strong)
	if err == nil && !r.Confirmed() {
		r.self.on(confirmed)
	}
	return s, err
}

// LeaderState returns a state at least as new as the leader's at the time of the
// call. It does not ask a quorum whether that leader still leads.
func (r *reads) LeaderState(ctx context.Context) (*fsm.State, error) { return r.readAt(ctx, r.weak) }

// Confirmed reports whether this node has caught up with a leader since it
// started. Before that, a row that is missing here may exist.
func (r *reads) Confirmed() bool { return r.self.role().isConfirmed() }

// seekConfirmation makes strong reads until one has confirmed this node's state.
func (r *reads) seekConfirmation(ctx context.Context) {
	for {
		_, _ = r.StrongState(ctx) // the role says what became of it
		if r.Confirmed() || !async.Sleep(ctx, r.cfg.Timing.Heartbeat) {
			return
		}
	}
}

// Stale returns the age of this node's state: the time since it had everything
// that the leader had committed. On the leader it is 0.
func (r *reads) Stale() time.Duration {
	if r.raft.leaderTerm() != 0 {
		return 0
	}
	asOf := r.replica.asOf()
	if asOf.IsZero() { // no leader was heard: the state was complete at its newest entry
		asOf = r.replica.State().Time()
	}
	if asOf.IsZero() || asOf.After(time.Now()) {
		asOf = r.created
	}
	return time.Since(asOf)
}

// readAt asks the leader for an index and returns this node's state once it has
// reached that index. Readers that come at the same time share a round of asking.
func (r *reads) readAt(ctx context.Context, shared *rounds) (*fsm.State, error) {
	ctx, cancel := withDeadline(ctx, defaultProposeWait)
	defer cancel()
	r.met.readers.Inc()
	n, err := shared.join(ctx)
	if err == nil {
		err = r.follower.catchUp(ctx, n)
	}
	if err != nil {
		return nil, readError(err)
	}
	return r.replica.State(), nil
}

// readError turns the end of a context into an error with a reason.
func readError(err error) error {
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return fsm.Errorf(fsm.NoLeader, "", "", "the cluster did not confirm the read in time").
			WithHint("a majority of the voters must be up and able to reach each other; any node can serve a stale read")
	}
	return err
}

// askLeader asks the current leader, which may be this node, for an index. It repeats the
// question until it is answered.
func (r *reads) askLeader(ctx context.Context, method string) (notice, error) {
	ctx, cancel := context.WithTimeout(ctx, defaultProposeWait)
	defer cancel()
	for wait := leaderBackoff.First; ; wait = leaderBackoff.Next(wait) {
		leader, changed := r.raft.leader()
		if leader != "" {
			if n, err := r.askNode(ctx, leader, method); err == nil {
				return n, nil
			}
		}
		if !waitChange(ctx, changed, wait) {
			return notice{}, ctx.Err()
		}
	}
}

// askNode asks one node for an index. It gives up when the leader changes,
// because a frozen leader would never answer. The request has this node's term, which
// is read after the round has begun: see [reads.vouchedIndex].
func (r *reads) askNode(ctx context.Context, leader, method string) (n notice, err error) {
	ctx, cancel := r.whileLeads(ctx, r.raft, leader)
	defer cancel()
	var term []byte
	if r.self.role() >= roleUnconfirmed { // before that it may have forgotten its votes
		term = binary.AppendUvarint(nil, r.raft.status().term)
	}
	resp, err := r.peers.call(ctx, r.cfg.Timing.PeerTimeout, leader, method, term)
	if err == nil {
		n.term, n.index, _, err = decodePair(resp)
	}
	n.leader = leader
	return n, err
}

// readIndex returns the commit index after a quorum has confirmed that there is
// no newer term. It is the leader's part of a strong read.
//
// Raft's own VerifyLeader is not enough: it counts the answer to a heartbeat that
// was already under way. A leader that was paused could count an answer from
// before the pause. Here every voter is asked after the reader came.
func (r *reads) readIndex(ctx context.Context) (notice, error) {
	term := r.raft.leaderTerm()
	if term == 0 {
		return notice{}, peer.ErrNotLeader
	}
	n := notice{term: term, index: r.raft.status().commit}
	r.met.readRounds.Inc()
	if !r.confirmTerm(ctx, r.peers, r.raft.servers().voters(), term, "") || r.raft.leaderTerm() != term {
		return notice{}, peer.ErrNotLeader
	}
	return n, nil
}

// vouchedIndex is readIndex without messages, for a caller that is a quorum together with this
// leader, as among three voters. The caller has read its term after its round began, so that term is
// as good as an answer to [process.confirmTerm], but only for the caller's own readers.
func (r *reads) vouchedIndex(caller peer.Hello, callerTerm uint64) (n notice, ok bool) {
	n.term = r.raft.leaderTerm()
	n.index = r.raft.status().commit
	voters := r.raft.servers().voters()
	isQuorum := len(voters) <= 3 && len(without(voters, r.cfg.Name, caller.From)) == len(voters)-2
	row, known := r.dir.get(caller.From)
	isCurrent := known && row.Inc == caller.Inc // a process that was replaced does not know the votes of its successor
	return n, isQuorum && isCurrent && n.term != 0 && n.term == callerTerm && n.term == r.raft.leaderTerm()
}

func (r *reads) serveReadIndex(ctx context.Context, req []byte) ([]byte, error) {
	r.awaitFirstEntry(ctx, r.raft)
	callerTerm, _ := binary.Uvarint(req)
	if n, ok := r.vouchedIndex(peer.CallerFrom(ctx), callerTerm); ok {
		return n.encode(), nil
	}
	n, err := r.here.join(ctx)
	if err != nil {
		return nil, peer.ErrNotLeader
	}
	return n.encode(), nil
}

// serveApplied returns the index that this node has applied as the leader.
func (r *reads) serveApplied(ctx context.Context, _ []byte) ([]byte, error) {
	r.awaitFirstEntry(ctx, r.raft)
	term := r.raft.leaderTerm()
	if term == 0 {
		return nil, peer.ErrNotLeader
	}
	// The state is published, and writes are answered, just before the
	// position follows.
	return notice{term: term, index: max(r.replica.position(), r.replica.State().Index())}.encode(), nil
}

// rounds lets many readers share one request to the leader. A round serves only
// readers that came before it began. So its answer includes every write
// acknowledged before they came.
type rounds struct {
	ask func(ctx context.Context) (notice, error)
	ctx context.Context
	wg  *async.Group

	mu      sync.Mutex
	next    *round
	running bool
}

// round is one request to the leader and its answer.
type round struct {
	done   chan struct{}
	notice notice
	err    error
}

// join returns the answer of a round that begins after the call.
func (r *rounds) join(ctx context.Context) (notice, error) {
	r.mu.Lock()
	if r.next == nil {
		r.next = &round{done: make(chan struct{})}
	}
	mine := r.next
	if !r.running {
		r.running = r.wg.Go(r.run)
	}
	started := r.running
	r.mu.Unlock()
	if !started {
		return notice{}, errStopped()
	}
	select {
	case <-mine.done:
		return mine.notice, mine.err
	case <-ctx.Done():
		return notice{}, ctx.Err()
	}
}

// run makes rounds as long as a reader waits for one.
func (r *rounds) run() {
	for {
		runtime.Gosched() // readers that are ready to run can still join this round
		r.mu.Lock()
		now := r.next
		r.next = nil
		r.running = now != nil
		r.mu.Unlock()
		if now == nil {
			return
		}
		now.notice, now.err = r.ask(r.ctx)
		close(now.done)
	}
}
