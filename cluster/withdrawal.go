package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"time"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

const (
	// probesToRestart is how many writes in a row must succeed before a withdrawn node restarts.
	probesToRestart = 3
	// After a copy of the state, the leader is left alone for copyRest times as long as it took, but for no longer
	// than maxCopyRest: writes, reads and tokens at this node wait for the next one.
	copyRest    = 20
	maxCopyRest = 2 * time.Second
)

// withdrawal takes a node whose disk has failed out of Raft, for the rest of this process's life. See ADR 77.
//
//	in Raft ──a write fails──► withdrawn ──the disk accepts writes again──► restart
//
// A withdrawn node stays a member, but exchanges no Raft messages. It copies the leader's state instead, so its proxy and
// its agent go on, and it forwards their writes like any follower.
type withdrawal struct {
	*process
	raft  *raftState
	peers stateSource
	port  *peer.Port
	// leaderships is told that the node does not lead, because Raft's main loop may be held.
	leaderships chan<- bool
	begun       chan struct{}
	// released ends when the node begins to shut down, and with it a main loop that is held.
	released context.Context
	release  context.CancelFunc
}

func newWithdrawal(p *process, state *raftState, peers *peers, leaderships chan<- bool) *withdrawal {
	w := &withdrawal{process: p, raft: state, peers: peers, port: peers.port, leaderships: leaderships, begun: make(chan struct{})}
	w.released, w.release = context.WithCancel(p.ctx)
	return w
}

// isDiskFailure reports whether an append has failed because the disk is read-only or broken. Raft copes with a full one.
func isDiskFailure(err error) bool {
	return errors.Is(err, syscall.EROFS) || errors.Is(err, syscall.EIO)
}

func errWithdrawn(cause error) error {
	return fsm.Errorf(fsm.Unavailable, "", "", "the node has withdrawn from Raft because of its disk: %v", cause).
		WithHint("check the disk and the kernel log; the node rejoins by itself once the disk accepts writes. Meanwhile, use another node")
}

// begin withdraws the node, unless it is withdrawn already.
func (w *withdrawal) begin(cause error) {
	if !w.raft.withdrawn.CompareAndSwap(nil, &withdrawn{cause: cause}) {
		return
	}
	w.raft.moved.Fire()
	w.port.Cut(kindRaft)
	close(w.begun)

	select {
	case w.leaderships <- false:
	case <-w.released.Done():
	}
	w.log.Error("withdrawing from Raft until the disk accepts writes; the proxy and the instances keep running", "error", cause)
}

// awaitBegin reports false if ctx ends before the node withdraws.
func (w *withdrawal) awaitBegin(ctx context.Context) bool { return waitChange(ctx, w.begun, 0) }

// restartAfterRepair restarts a withdrawn node when its disk works again.
func (w *withdrawal) restartAfterRepair(ctx context.Context) {
	if !w.awaitBegin(ctx) || !async.Sleep(ctx, w.cfg.DiskRestartDelay) {
		return
	}

	for passed := 0; passed < probesToRestart; {
		if !async.Sleep(ctx, w.cfg.Timing.Patience) {
			return
		}
		if w.acceptsWrites() {
			passed++
		} else {
			passed = 0
		}
	}
	w.fail(fmt.Errorf("%w: its disk accepts writes again", ErrRestart))
}

// acceptsWrites replaces the identity file, which takes a new file, a sync and a rename, as a start does.
func (w *withdrawal) acceptsWrites() bool {
	if dir, isDir := w.cfg.Storage.(dirStorage); isDir && !dir.isWritable() {
		return false
	}
	return w.self.save(func(*identity) {}) == nil
}

// mirror keeps the state of a withdrawn node close to the leader's, until ctx ends.
func (w *withdrawal) mirror(ctx context.Context, a *applier) {
	if !w.awaitBegin(ctx) {
		return
	}

	var restUntil time.Time
	for async.Sleep(ctx, w.cfg.Timing.Reconcile) {
		its := w.findLeader(ctx)
		w.raft.follow(its.Leader)
		if its.Leader == "" {
			continue
		}

		w.replica.heard(notice{term: its.Term, index: its.Position})
		if its.Position <= w.replica.position() || time.Now().Before(restUntil) {
			continue
		}

		began := time.Now()
		s, err := w.peers.fetchState(ctx, its.Leader)
		if err != nil {
			w.log.Warn("cannot fetch state from peer", "peer", its.Leader, "error", err)
			continue
		}
		a.catchUpWith(s, notice{term: its.Term, index: its.Position})
		restUntil = time.Now().Add(min(copyRest*time.Since(began), maxCopyRest))
	}
}

// findLeader returns the progress of the leader that another node names, or an empty one.
func (w *withdrawal) findLeader(ctx context.Context) progress {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	voters := without(w.raft.servers().voters(), w.cfg.Name)
	for its := range askAll(ctx, &w.wg, voters, func(node string) progress { return w.leaderOf(ctx, node) }) {
		if its.Leader != "" {
			return its
		}
	}

	// All voters that this node's Raft knows may have been replaced.
	others := slices.DeleteFunc(w.dir.all(), func(row peerRow) bool { return !w.isAlive(row) || slices.Contains(voters, row.Name) })
	if len(others) == 0 {
		return progress{}
	}
	return w.leaderOf(ctx, others[rand.IntN(len(others))].Name)
}

// leaderOf returns the progress of a node's leader if that confirms that it leads, and otherwise an empty one.
func (w *withdrawal) leaderOf(ctx context.Context, node string) progress {
	its, err := w.peers.ask(ctx, w.cfg.Timing.PeerTimeout, node)
	if err == nil && its.Leader != "" && its.Leader != node { // it may have become a voter after this node withdrew
		node = its.Leader
		its, err = w.peers.ask(ctx, w.cfg.Timing.PeerTimeout, node)
	}
	if err != nil || its.Leader != node {
		return progress{}
	}
	return its
}
