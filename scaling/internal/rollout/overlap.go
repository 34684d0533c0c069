package rollout

import (
	"cmp"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/internal/compare"
	"github.com/pacelinehq/paceline/scaling/internal/group"
	"github.com/pacelinehq/paceline/scaling/internal/instance"
)

// overlapAfter is how long an instance serves before it replaces an old one, where bakes overlap. It is longer than the
// pause between two findings, so that a finding usually includes the instance's first requests.
const overlapAfter = 1500 * time.Millisecond

// overlapBakes chooses the new instances that count as baked although they are still baking (ADR 98). Only the rollout's
// first instance has to bake fully before an old one stops. After a failed launch, no instance counts early.
//
//	first   ├─────── bake ───────┤
//	second                        ├─┼───── bake ───────┤ succeeded
//	third                            ├─┼───────────────►
//	fourth                              ├─┼────────────►      ┼ an old instance stops
func overlapBakes(g *group.Group) (s group.Shares, wake time.Time) {
	if !MayOverlap(g) || len(badLaunches(g)) > 0 {
		return s, wake
	}

	baked := g.NumBaked()
	gainsTime := g.Spec.Desired > 2*stepSize(g) // a rollout takes two bakes even with an overlap
	advances := baked > 0 && gainsTime && !isInDoubt(g)

	allowed := g.Rollout.Replaced // an instance that has replaced an old one keeps counting
	if advances {
		allowed += max(0, stepSize(g)-len(g.Ending)) // draining instances must not pile up
	}

	ready, wake := readyToCount(g, advances)
	ready = ready.First(allowed)
	if len(ready) > baked { // the baked instances come first in the list, and the rest count early
		s.IsBaking = !advances || baked <= stepSize(g) // success needs a second full bake, and no doubt
		s.Early = map[*fsm.Instance]bool{}
		for _, i := range ready[baked:] {
			s.Early[i] = true
		}
	}
	return s, compare.Sooner(wake, g.NextBake(own))
}

// readyToCount returns the new instances that may count as baked, the longest serving first. Each has served for
// overlapAfter. Unless the overlap advances, only instances that may already count qualify: those that have baked, or have
// served since before the rollout's last progress.
func readyToCount(g *group.Group, advances bool) (ready instance.List, wake time.Time) {
	for _, i := range g.Usable[own].Where(instance.Serves) {
		since := group.ServingSince(i)
		mayCount := advances || since.Before(g.Rollout.ProgressAt) || g.HasBaked(i)
		switch readyAt := since.Add(overlapAfter); {
		case !mayCount, g.AwaitsTrafficCheck(i):
		case g.Now.Before(readyAt):
			wake = compare.Sooner(wake, readyAt)
		default:
			ready = append(ready, i)
		}
	}

	longestServing := func(a, b *fsm.Instance) int {
		return cmp.Or(group.ServingSince(a).Compare(group.ServingSince(b)), cmp.Compare(a.ID, b.ID))
	}
	return ready.Sorted(longestServing), wake
}

// MayOverlap reports whether the rollout's bakes can overlap. That takes default settings, and a watch that can still
// roll the version back after the rollout has succeeded.
func MayOverlap(g *group.Group) bool {
	u := g.Spec.Update
	switch {
	case u.MaxSurge != nil || u.Bake != nil:
		return false
	case !g.IsTrying() || g.Previous.IsZero() || g.RolloutIs(fsm.RolloutFailed) || !g.Traffic.IsZero():
		return false
	}

	willBeWatched := g.Spec.Service != nil && u.WatchOrDefault() > 0 && g.State.WatchObstacle(g.Spec, g.Rollout) == ""
	return willBeWatched && healthyMeansReady(g)
}

// healthyMeansReady reports whether a new instance can take over from an old one as soon as it is healthy. It cannot if
// nothing checks its health, if it gets its traffic slowly, or if it has shards to take over.
func healthyMeansReady(g *group.Group) bool {
	t := g.Sources[own].Template
	if t == nil { // the template was deleted, so its health check is unknown
		return false
	}
	if g.Spec.Check(t).Type == fsm.CheckNone || g.Spec.Service.Balancer.SlowStart > 0 {
		return false
	}

	for _, k := range g.State.Keyspaces.All() {
		if k.Owners == g.Spec.Name {
			return false
		}
	}
	return true
}

// isInDoubt reports whether the new version is uncertain enough that the next old instance waits for a whole bake.
func isInDoubt(g *group.Group) bool {
	return !g.HasFinding() || g.Finding.Doubtful || g.RolloutIs(fsm.RolloutPaused) || g.IsMassFailure
}
