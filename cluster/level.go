package cluster

import (
	"context"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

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
	refusal := newest.CheckLevel(cmd)
	if refusal == nil || w.hasOlderMember() {
		return refusal
	}

	// The level is about to rise, as it does in a new cluster a moment after the first election.
	if w.replica.waitUntil(ctx, func() bool { return w.replica.State().CheckLevel(cmd) == nil }) {
		return nil
	}
	return refusal
}

// hasOlderMember reports whether a member is known to run a version with a lower feature level.
func (w *writes) hasOlderMember() bool {
	return slices.ContainsFunc(w.raft.servers(), func(s raft.Server) bool {
		row, known := w.dir.get(string(s.ID))
		return known && row.Level < fsm.NewestLevel
	})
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
