package sim

import (
	"context"
	"fmt"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// stageTime is the pause between two promotions, and how long old instances stay after a switch.
const stageTime = 3 * time.Second

// addStages gives web canary steps, which end in a blue/green switch for odd seeds, and fixed a switch alone.
func addStages(g *fsm.Group, seed uint64) {
	if g.Name == "web" {
		g.Update.Canary, g.Service = []int{10, 50}, &fsm.Service{}
	}
	if g.Name == "fixed" || g.Name == "web" && seed%2 == 1 {
		g.Update.BlueGreen, g.Update.Keep = true, new(fsm.Duration(stageTime))
	}
}

// promoteCanaries plays the person who passes each canary step that has its share. There is no traffic to judge.
func (w *World) promoteCanaries(ctx context.Context) {
	for pause(ctx, stageTime) == nil {
		m := w.leader()
		if m == nil {
			continue
		}
		for _, r := range m.stateOrEmpty().Rollouts.All() {
			if r.Share > 0 && r.Share == r.NextShare() && !r.HasSwitched() {
				request := fmt.Sprint("promote-", r.Group, "-", time.Since(w.began))
				_ = w.proposeUntilApplied(ctx, request, fsm.PromoteRollout{Group: r.Group, Rollout: r.ID, Share: r.Share}) // it may have moved on
			}
		}
	}
}

// stageRoom is how many instances the stages of a group's rollout may add to a size. Canaries and their
// baseline are up to half of the maximum each, because they do not shrink with the group.
func stageRoom(s *fsm.State, g *fsm.Group, size int) int {
	r, half := s.ActiveRollout(g.Name), (g.MaxSize+1)/2
	switch {
	case r == nil || len(r.Shares) == 0:
		return 0
	case len(g.Update.Canary) == 0:
		return size
	case g.Update.BlueGreen:
		return half + max(half, size)
	}
	return 2 * half
}

// checkNewShare checks that the instances which a share needs serve when it is set.
func (inv *invariants) checkNewShare(s *fsm.State, old, now *fsm.Rollout) {
	if now == nil || now.Share == 0 || old != nil && old.Share == now.Share || inv.lostRecently(s, now.Group) {
		return
	}
	inv.shares++
	isCanary := func(i *fsm.Instance) bool { return i.Serves() && i.Release() == now.To }
	isBaseline := func(i *fsm.Instance) bool { return i.Serves() && !isCanary(i) && i.BaselineOf == now.ID }
	canaries := inv.countAsPlanned(s, now.Group, isCanary)
	baseline := inv.countAsPlanned(s, now.Group, isBaseline)
	g, _ := s.Groups.Get(now.Group)
	if need := fsm.InstancesFor(now.Share, g.Desired); canaries < need || baseline < need && !now.HasSwitched() {
		inv.w.violate("shares have instances", "%s of size %d gives %d %% to %d canaries, with a baseline of %d, at index %d",
			g.Name, g.Desired, now.Share, canaries, baseline, s.Index())
	}
}

// checkSharesEnd checks that only a version that its group still moves to has a share.
func (inv *invariants) checkSharesEnd(s *fsm.State, g *fsm.Group) {
	for _, r := range s.Rollouts.Prefix(g.Name + "/") {
		if r.Share != 0 && (r.State.Terminal() || r.State == fsm.RolloutFailed || r.To != g.Release()) {
			inv.w.violate("no share stays behind", "rollout %d of %s is %s and has %d %%, at index %d", r.ID, g.Name, r.State, r.Share, s.Index())
		}
	}
}
