package cluster

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// levelRaiser raises the feature level during one term of this node's leadership.
//
// A member that has been silent since this process started allows no level, so it holds the level back until it
// responds or is removed. Up to [fsm.OldestLevel] it does not, because no node serves below that level.
type levelRaiser struct {
	*members
	// blocking are the responding members that prevented [fsm.OldestLevel] in the last pass.
	blocking []string
	// silent are the members that have not responded in any pass since silentSince.
	silent      []string
	silentSince time.Time
}

// levelToRaise returns the highest feature level that all members allow, given the level that each has announced.
// An ignored member allows exactly [fsm.OldestLevel].
func levelToRaise(announced map[string]int, ignored []string) int {
	to := fsm.NewestLevel
	for name, level := range announced {
		if slices.Contains(ignored, name) {
			level = fsm.OldestLevel
		}
		to = min(to, level)
	}
	return to
}

// raise makes one pass: it raises the level if the members allow a higher one.
func (r *levelRaiser) raise(ctx context.Context) {
	now := r.replica.State().Level()
	if now == 0 {
		return // the cluster has no ID yet
	}

	announced := map[string]int{}
	for _, name := range r.raft.servers().names() {
		row, _ := r.dir.get(name)
		announced[name] = row.Level
	}
	var ignored []string
	if now < r.oldestLevel {
		ignored = r.goneMembers(ctx, announced)
	}
	to := levelToRaise(announced, ignored)
	if to <= now || to < r.oldestLevel {
		return
	}

	err := record(ctx, r.writes, fsm.RaiseLevel{To: to})
	switch {
	case ctx.Err() != nil:
	case err != nil:
		r.log.Warn("cannot raise the feature level; will retry", "to", to, "error", err)
	case len(ignored) > 0:
		r.log.Warn("raised the feature level without members that do not respond; they must return with this version, or be removed",
			"feature_level", to, "members", ignored, "hint", "never start the old binary on them again")
	default:
		r.log.Info("raised the feature level: all members support it", "feature_level", to)
	}
}

// goneMembers probes the members that have not announced [fsm.OldestLevel]. It returns those that are silent, once the same
// ones have been so in every pass for [Timing].Rejoin: a raise is final, so it must not follow from one lost probe.
func (r *levelRaiser) goneMembers(ctx context.Context, announced map[string]int) []string {
	old := slices.DeleteFunc(slices.Sorted(maps.Keys(announced)), func(name string) bool { return announced[name] >= r.oldestLevel })
	blocking := selectNodes(ctx, &r.wg, old, func(name string) bool { return r.responds(ctx, name) })
	if ctx.Err() != nil {
		return nil
	}

	if len(blocking) > 0 && !slices.Equal(blocking, r.blocking) {
		r.log.Warn("the feature level cannot rise: a member runs an older release, holds a level, or is not reachable by gossip",
			"members", blocking, "hint", "check its version, --join and the gossip port")
	}
	r.blocking = blocking

	silent := without(old, blocking...)
	if !slices.Equal(silent, r.silent) {
		r.silent, r.silentSince = silent, time.Now()
	}
	if time.Since(r.silentSince) < r.cfg.Timing.Rejoin {
		return nil
	}
	return silent
}

// responds reports whether a member shows any sign of life. The probe needs no gossip: it falls back to Raft's address.
func (r *levelRaiser) responds(ctx context.Context, name string) bool {
	if row, _ := r.dir.get(name); r.isAlive(row) {
		return true
	}
	_, err := r.peers.probe(ctx, r.cfg.Timing.PeerTimeout, name)
	return err == nil
}
