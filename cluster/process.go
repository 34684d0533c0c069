package cluster

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// process is what all parts of a node share while it runs: its settings, its goroutines, its
// role, the address book and the replica. A part reaches Raft, other nodes and other parts
// only through the interfaces that its constructor takes.
type process struct {
	cfg     Config
	log     *slog.Logger
	met     *metrics
	created time.Time
	// oldestLevel is [fsm.OldestLevel]. Tests lower it for a node that acts as an earlier release.
	oldestLevel int

	self    *standing
	dir     *directory
	replica *replica

	transferred transferredTerms
	// saveUnproven is [forkGuard.saveUnproven].
	saveUnproven func(current *fsm.State) error

	ctx      context.Context
	cancel   context.CancelFunc
	wg       async.Group // ends with ctx
	stopping atomic.Bool
	hasLeft  atomic.Bool
	stopped  chan struct{} // closed when everything has ended
	// failure ends, with its cause, when the node must not continue.
	failure    context.Context
	setFailure context.CancelCauseFunc
}

// caller reaches the other nodes.
type caller interface {
	// call sends a request of this package. A limit of 0 leaves the time to ctx.
	call(ctx context.Context, limit time.Duration, node, method string, req []byte) ([]byte, error)
	// ask returns the progress of a node.
	ask(ctx context.Context, limit time.Duration, node string) (progress, error)
	// probe dials a node and returns what its process says of itself.
	probe(ctx context.Context, limit time.Duration, node string) (peer.Hello, error)
}

// writer proposes a command and waits for its result.
type writer interface {
	Propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error)
}

// strongReader reads the newest state.
type strongReader interface {
	StrongState(ctx context.Context) (*fsm.State, error)
}

// newProcess checks the configuration and the identity of the data directory.
func newProcess(cfg Config) (*process, error) {
	cfg, err := cfg.normalised()
	if err != nil {
		return nil, err
	}
	p := &process{cfg: cfg, log: cfg.Logger.With("node", cfg.Name), met: newMetrics(), created: time.Now(), stopped: make(chan struct{})}
	p.oldestLevel = fsm.OldestLevel
	p.saveUnproven = func(*fsm.State) error { return nil }
	if cfg.Network == nil {
		p.cfg.Network = tcpNetwork{log: p.log}
	}
	if cfg.Storage == nil {
		p.cfg.Storage = NewDirStorage(cfg.DataDir, cfg.LogStore, p.log)
	}
	id, err := loadIdentity(p.cfg.Storage, cfg.DataDir, cfg.Name)
	if err != nil {
		return nil, err
	}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.failure, p.setFailure = context.WithCancelCause(context.Background())
	p.self = newStanding(id, p.cfg.Storage, p.ctx.Done())
	p.dir = newDirectory(cfg.self())
	p.dir.setSelf(func(i *peerInfo) { i.Cluster = id.Cluster })
	p.replica = newReplica(newClock(cfg.Clock), p.stopped)
	return p, nil
}

// fail stops the node because of an error after which it must not continue.
func (p *process) fail(err error) {
	if errors.Is(err, ErrRestart) {
		p.log.Warn("restarting the node in-process", "reason", err)
	} else {
		p.log.Error("stopping the node", "error", err)
	}
	p.setFailure(err)
}

// Done is closed when the node has stopped.
func (p *process) Done() <-chan struct{} { return p.stopped }

// Err returns why the node stopped by itself, or nil.
func (p *process) Err() error { return context.Cause(p.failure) }

// Left reports whether the node is no longer a member: it has left, or was removed.
func (p *process) Left() bool { return p.hasLeft.Load() }

// reportOldLog calls [Config.OnOldLog]. An empty log is no copy of anything.
func (p *process) reportOldLog(last uint64) error {
	if p.cfg.OnOldLog == nil || last == 0 {
		return nil
	}
	return p.cfg.OnOldLog(last)
}

// distrustLog restarts this node without its log, because the log ends at index last and
// should reach index held.
func (p *process) distrustLog(last, held uint64) {
	for p.ctx.Err() == nil {
		err := p.self.save(func(id *identity) { id.Held, id.Since = max(held, last+1), 0 })
		if err == nil {
			p.fail(fmt.Errorf("%w: its log ends at entry %d but should include entry %d", ErrRestart, last, held))
			return
		}
		p.log.Error("cannot write the identity file; will retry", "error", err)
		async.Sleep(p.ctx, p.cfg.Timing.Reconcile)
	}
}

// wasRemoved reports whether a process of a node was removed. The state knows all removals;
// a leader remembers its own until they are in the state.
func (p *process) wasRemoved(name string, inc uint64) bool {
	return p.replica.State().NodeRemoved(name, inc) || p.dir.isBanned(name, inc)
}

// isAlive reports whether another node's process is alive, as far as this node has heard.
func (p *process) isAlive(row peerRow) bool {
	return row.Name != p.cfg.Name && row.status(false, p.cfg.Timing.PeerTimeout) == StatusAlive
}

// confirmTerm reports whether a quorum of the voters is at a term. This node counts; the
// excluded one does not.
func (p *process) confirmTerm(ctx context.Context, peers caller, voters []string, term uint64, excluded string) bool {
	ctx, cancel := context.WithTimeout(ctx, p.cfg.Timing.PeerTimeout)
	defer cancel()
	need := len(voters)/2 + 1
	if slices.Contains(voters, p.cfg.Name) {
		need--
	}
	if need == 0 {
		return true
	}
	for its := range askAll(ctx, &p.wg, without(voters, p.cfg.Name, excluded), func(node string) uint64 {
		resp, _ := peers.call(ctx, 0, node, methodTerm, nil)
		its, _ := binary.Uvarint(resp) // 0 without an answer
		return its
	}) {
		if its == term {
			need--
		}
		if need == 0 || its > term {
			break
		}
	}
	return need == 0
}

// whileLeads returns a context that ends when this node sees another leader, or none.
func (p *process) whileLeads(ctx context.Context, r raftView, leader string) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	if !p.wg.Go(func() {
		defer cancel()
		waitOtherLeader(ctx, r, leader)
	}) {
		cancel()
	}
	return ctx, cancel
}

// waitOtherLeader returns when this node sees another leader or none, or ctx ends.
func waitOtherLeader(ctx context.Context, r raftView, leader string) {
	for {
		if now, changed := r.leader(); now != leader || !waitChange(ctx, changed, 0) {
			return
		}
	}
}

// waitChange waits for a channel, at most for limit unless that is 0. It reports false once
// ctx has ended.
func waitChange(ctx context.Context, changed <-chan struct{}, limit time.Duration) bool {
	var late <-chan time.Time
	if limit > 0 {
		late = time.After(limit)
	}
	select {
	case <-changed:
	case <-late:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// withDeadline gives a context a time limit, unless it has a deadline.
func withDeadline(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	if _, has := ctx.Deadline(); has {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, limit)
}

// record proposes a command with the cluster itself as the actor.
func record(ctx context.Context, w writer, cmd fsm.Command) error {
	_, err := w.Propose(fsm.WithActor(ctx, "cluster"), cmd)
	return err
}

// poke leaves a token in a channel with room for one, to wake one goroutine.
func poke(wake chan<- struct{}) {
	select {
	case wake <- struct{}{}:
	default:
	}
}
