package cluster

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// foundingTime is how long a cluster counts as new. It bounds the wait for a level that a silent member holds back.
const foundingTime = time.Minute

// AwaitsFirstLevel reports whether the cluster is new, and its feature level is about to rise to the one that its members allow.
func (c *Cluster) AwaitsFirstLevel() bool {
	for _, info := range c.State().Clusters.All() {
		isNew := info.FeatureLevel == fsm.LevelFirst && c.Now().Sub(info.CreatedAt) < foundingTime
		allowed, _ := c.writes.allowedLevel()
		return isNew && allowed > info.FeatureLevel
	}
	return true // it has no ID yet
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
