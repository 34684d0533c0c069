package sim

import (
	"context"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

const (
	// leakyVersion is the argument of a version whose instances run out of memory while it is watched.
	leakyVersion = "leaky"
	// leakEvery is the time between two kills in a group.
	leakEvery = 3 * time.Second
	watchTime = 45 * time.Second
)

// leakMemory kills one instance of each leaky version that is being watched, again and again. There is no traffic to
// judge, so these kills are what makes a watch compare and roll back.
func (w *World) leakMemory(ctx context.Context) {
	for pause(ctx, leakEvery) == nil {
		m := w.leader()
		if m == nil {
			continue
		}

		s := m.stateOrEmpty()
		for _, g := range autoGroups() {
			if isLeaking(s, g.Name) {
				w.killForMemory(s, s.LastRollout(g.Name))
			}
		}
	}
}

func isLeaking(s *fsm.State, group string) bool {
	r := s.LastRollout(group)
	if r == nil || !r.Watch.State.Active() {
		return false
	}

	t, err := s.TemplateAt(r.To.Template, r.To.Version)
	return err == nil && slices.Contains(t.Args, leakyVersion)
}

// killForMemory ends the oldest instance that serves a rollout's version.
func (w *World) killForMemory(s *fsm.State, r *fsm.Rollout) {
	exit := driver.Exit{Known: true, Signal: "KILL", Note: "out of memory"}
	for id, i := range s.InstancesOf(r.Group) {
		if !i.Serves() || i.Release() != r.To {
			continue
		}
		for _, m := range w.allMachines() {
			if m.driver.End(id, exit, "") {
				return
			}
		}
	}
}

// checkWatchStep checks that a watch rolls back only from a comparison, and together with the start of the rollback.
func (inv *invariants) checkWatchStep(s *fsm.State, old, now *fsm.Rollout) {
	if old == nil || now == nil || now.Watch.State != fsm.WatchRolledBack || old.Watch.State == fsm.WatchRolledBack {
		return
	}

	inv.rejected = append(inv.rejected, rejection{now.Group, now.To})
	next, ok := s.Rollouts.Get(fsm.RolloutKey(now.Group, now.ID+1))
	if old.Watch.State != fsm.WatchComparing || !ok || next.Reverts != now.ID || next.To != now.From {
		inv.w.violate("watches roll back once", "the watch of rollout %d of %s was %s, and is followed by %+v, at index %d",
			now.ID, now.Group, old.Watch.State, next, s.Index())
	}
}

// rejection is a release that a watch has rolled back.
type rejection struct {
	group   string
	release fsm.Release
}

// checkWatches checks that only a group's newest rollout is watched, that a control runs only for its comparison,
// and that the group does not return to a rejected release.
func (inv *invariants) checkWatches(s *fsm.State, g *fsm.Group) {
	last := s.LastRollout(g.Name)
	for _, r := range s.Rollouts.Prefix(g.Name + "/") {
		if r.Watch.State.Active() && (r.ID != last.ID || r.Rollback) {
			inv.w.violate("no watch stays behind", "rollout %d of %s is %s, at index %d", r.ID, g.Name, r.Watch.State, s.Index())
		}
	}

	controls := 0
	for id, i := range s.InstancesOf(g.Name) {
		if !i.IsControl() || !i.State.Active() {
			continue
		}
		controls++
		if controls > 1 || i.ControlOf != last.ID || last.Watch.State != fsm.WatchComparing {
			inv.w.violate("no control stays behind", "%s of group %s is %s, at index %d", id, g.Name, i.State, s.Index())
		}
	}

	if slices.Contains(inv.rejected, rejection{g.Name, g.Release()}) || slices.Contains(inv.rejected, rejection{g.Name, s.LastGood(g)}) {
		inv.w.violate("rejected stays away", "group %s runs %s and would roll back to %s, at index %d", g.Name, g.Release(), s.LastGood(g), s.Index())
	}
}

// undoneWatch rolls a group forward again when its watch has rolled back.
type undoneWatch struct{ node.Cluster }

// Propose implements [scaling.Cluster].
func (b *undoneWatch) Propose(ctx context.Context, c fsm.Command) (fsm.Result, error) {
	step, ok := c.(fsm.AdvanceWatch)
	if !ok || step.State != fsm.WatchRolledBack {
		return b.Cluster.Propose(ctx, c)
	}

	rejected := b.State().LastRollout(step.Group).To
	result, err := b.Cluster.Propose(ctx, c)
	_, _ = b.Cluster.Propose(ctx, fsm.RollBackGroup{Group: step.Group, Version: rejected.Version})
	return result, err
}
