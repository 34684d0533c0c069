package cluster

import (
	"context"
	"errors"
	"net"
	"strings"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// HasLevel reports whether this node's state is at [fsm.OldestLevel] or above. Below it, a node must only replay its log,
// elect a leader and raise the level. Once true, it stays true until the node stops.
func (p *process) HasLevel() bool { return p.replica.State().Level() >= p.oldestLevel }

// AwaitLevel waits for [Cluster.HasLevel]. If ctx ends or the node stops first, its error tells users why the node does not serve.
func (p *process) AwaitLevel(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(p.ctx, cancel)()

	if !p.replica.waitUntil(ctx, p.HasLevel) {
		return p.errBelowLevel()
	}
	return nil
}

// OnLevel calls start once the node has the level: before it returns if the node has it now, and otherwise in a goroutine.
// After cancel has returned, start has finished or will never run. cancel may be called repeatedly, but not by start.
func (p *process) OnLevel(start func()) (cancel func()) {
	if p.HasLevel() {
		start()
		return func() {}
	}

	ctx, stop := context.WithCancel(p.ctx)
	var waiting async.Group
	waiting.Go(func() {
		if p.replica.waitUntil(ctx, p.HasLevel) && ctx.Err() == nil {
			start()
		}
	})
	return func() {
		stop()
		waiting.Wait()
	}
}

func (p *process) errBelowLevel() *fsm.Error {
	level := p.replica.State().Level()
	if level == 0 {
		return fsm.Errorf(fsm.Unavailable, "node", p.cfg.Name, "does not serve yet: it has not joined a cluster").WithHint("see `paceline status`")
	}
	return fsm.Errorf(fsm.Unavailable, "node", p.cfg.Name, "does not serve yet: its state is at feature level %d, and this version needs %d", level, fsm.OldestLevel).
		WithHint("the level rises once a quorum of the nodes runs this version; each node's --join must name a running node; "+
			"if a member is gone for good and %s leads, remove that member through a node that runs %s", fsm.OldestRelease, fsm.OldestRelease)
}

// handleAtLevel registers the handler of a kind of stream. Below the level, such streams are closed at once.
func (p *peers) handleAtLevel(kind peer.Kind, serve func(net.Conn)) {
	p.port.HandleStream(kind, func(s *peer.Stream) {
		if !p.HasLevel() {
			s.Discard()
			return
		}
		serve(s)
	})
}

// checkLevel passes a command through the gate of feature levels. This node may be behind, so
// only the newest state may refuse.
func (w *writes) checkLevel(ctx context.Context, cmd fsm.Command) error {
	if w.replica.State().CheckLevel(cmd) == nil {
		return nil
	}

	newest, err := w.reads.StrongState(ctx)
	if err != nil {
		return err
	}
	if newest.CheckLevel(cmd) == nil {
		return nil
	}

	// The level may be about to rise, as it does in a new cluster a moment after the first election.
	allowed, holders := w.allowedLevel()
	w.replica.waitUntil(ctx, func() bool {
		s := w.replica.State()
		return s.Level() >= allowed || s.CheckLevel(cmd) == nil
	})

	err = w.replica.State().CheckLevel(cmd)
	refusal, isRefused := errors.AsType[*fsm.Error](err)
	if isRefused && len(holders) > 0 {
		return refusal.WithHint("upgrade every node, then restart %s without --hold-feature-level; after that the upgrade cannot be rolled back", strings.Join(holders, ", "))
	}
	return err
}

// allowedLevel returns the highest feature level that no member is known to prevent, and the members that hold a level.
func (w *writes) allowedLevel() (level int, holders []string) {
	level = fsm.NewestLevel
	for _, s := range w.raft.servers() {
		row, known := w.dir.get(string(s.ID))
		if !known {
			continue
		}

		level = min(level, row.Level)
		if row.heldLevel() != 0 {
			holders = append(holders, row.Name)
		}
	}
	return level, holders
}

// AllowFeatureLevel raises the level that [Config].HoldFeatureLevel holds. It cannot lower it.
func (p *presence) AllowFeatureLevel(level int) {
	p.dir.setSelf(func(i *peerInfo) {
		i.Level = max(i.Level, min(level, fsm.NewestLevel))
		i.Supports = fsm.NewestLevel // a level below it is an operator's hold
	})
	p.gossip.announce()
}

// recordLevel keeps the state's feature level in the identity file, so that a version which does
// not know the level refuses the data directory before it opens anything in it.
func (p *presence) recordLevel(ctx context.Context) {
	risen := func() bool { return p.replica.State().Level() > p.self.identity().Level }
	for p.replica.waitUntil(ctx, risen) {
		level := p.replica.State().Level()
		err := p.self.save(func(id *identity) { id.setLevel(level) })
		if err == nil || ctx.Err() != nil {
			continue
		}

		p.log.Error("cannot record the feature level in the identity file; will retry", "error", err)
		if !async.Sleep(ctx, p.cfg.Timing.Reconcile) {
			return
		}
	}
}

// recordLeader records a leader whose term began before the level allowed that, such as the first
// one of a cluster. The state recognizes a recovery by the jump from the last recorded term.
func (ms *members) recordLeader(ctx context.Context, term uint64) {
	s, cmd := ms.replica.State(), fsm.RecordLeader{Node: ms.cfg.Name, Term: term}
	for _, info := range s.Clusters.All() {
		if info.LeaderTerm >= term || s.CheckLevel(cmd) != nil {
			return
		}
		if err := record(ctx, ms.writes, cmd); err != nil && ctx.Err() == nil {
			ms.log.Warn("cannot record the leader; will retry", "error", err)
		}
	}
}
