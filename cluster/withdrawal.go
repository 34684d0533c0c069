package cluster

import (
	"context"
	"errors"
	"fmt"
	"syscall"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// probesToRestart is how many writes in a row must succeed before a withdrawn node restarts.
const probesToRestart = 3

// withdrawal takes a node whose disk has failed out of Raft, for the rest of this process's life. See ADR 77.
//
//	in Raft ──a write fails──► withdrawn ──the disk accepts writes again──► restart
//
// A withdrawn node stays a member, but exchanges no Raft messages. The [mirror] copies the leader's state instead,
// so its proxy and its agent go on, and it forwards their writes like any follower.
type withdrawal struct {
	*process
	raft *raftState
	port *peer.Port
	// leaderships is told that the node does not lead, because Raft's main loop may be held.
	leaderships chan<- bool
	begun       chan struct{}
	// voteWatch measures the running write of the term or a vote.
	voteWatch stopwatch
	// released ends when the node begins to shut down, and with it a main loop that is held.
	released context.Context
	release  context.CancelFunc
}

func newWithdrawal(p *process, state *raftState, peers *peers, leaderships chan<- bool) *withdrawal {
	w := &withdrawal{process: p, raft: state, port: peers.port, leaderships: leaderships, begun: make(chan struct{})}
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
