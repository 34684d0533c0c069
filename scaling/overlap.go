package scaling

import (
	"cmp"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// This file overlaps the bakes of a rollout with default settings, once its first instance has baked (ADR 98).
//
//	first   ├─────── bake ───────┤
//	second                        ├─┼───── bake ───────┤ succeeded
//	third                            ├─┼───────────────►
//	fourth                              ├─┼────────────►      ┼ an old instance stops

// overlap is what a rollout has gained by overlapping bakes.
type overlap struct {
	// early has the IDs of the instances that take the place of an old one while they still bake.
	early map[string]bool
	// isBaking says that the rollout may not succeed yet, although all of its instances may count.
	isBaking bool
}

// hasServed reports whether an instance has been healthy for some time.
func (v *view) hasServed(i *fsm.Instance, d time.Duration) bool {
	return serves(i) && !v.wakeAt(servingSince(i).Add(d))
}

func servingSince(i *fsm.Instance) time.Time { return later(i.Since, i.HealthSince) }

// stepSize is how many new instances a rollout tries at a time.
func (v *view) stepSize() int { return v.surge() + v.group.Update.MaxUnavailable }

// mayOverlap reports whether the rollout is of a kind whose bakes can overlap.
func (v *view) mayOverlap() bool {
	u := v.group.Update
	switch {
	case u.MaxSurge != nil || u.Bake != nil || v.fleet.state.Level() < fsm.LevelSafeguards:
		return false
	case !v.isTrying() || v.back.IsZero() || v.rolloutIs(fsm.RolloutFailed) || !v.traffic.IsZero():
		return false
	}
	return v.willBeWatched() && !v.needsTimeToStart()
}

// willBeWatched reports whether a watch can still roll the version back after the rollout has succeeded.
func (v *view) willBeWatched() bool {
	return v.group.Service != nil && v.group.Update.WatchOrDefault() > 0 && v.fleet.state.WatchObstacle(v.group, v.rollout) == ""
}

// needsTimeToStart reports whether a healthy instance may not be able to replace another one yet: nothing checks it,
// it gets its traffic slowly, or it has shards to take over.
func (v *view) needsTimeToStart() bool {
	if v.own.template == nil || v.group.Check(v.own.template).Type == fsm.CheckNone || v.group.Service.Balancer.SlowStart > 0 {
		return true
	}

	for _, k := range v.fleet.state.Keyspaces.All() {
		if k.Owners == v.group.Name {
			return true
		}
	}
	return false
}

// isInDoubt reports whether the next old instance has to wait for a whole bake. That takes no proof of harm.
func (v *view) isInDoubt() bool {
	f, isKnown := v.finding()
	return !isKnown || f.Doubtful || v.rolloutIs(fsm.RolloutPaused) || v.isMassFailure
}

// overlapBakes lets instances count before they have baked. Those that have replaced an old one keep counting,
// but not after a failed launch: then the old version fills their places again.
func (v *view) overlapBakes() {
	if !v.mayOverlap() || len(v.badLaunches()) > 0 {
		return
	}

	baked := count(v.own.usable, v.baked)
	gainsTime := v.group.Desired > 2*v.stepSize() // two bakes are the least
	advances := baked > 0 && gainsTime && !v.isInDoubt()

	allowed := v.rollout.Replaced
	if advances {
		allowed += max(0, v.stepSize()-len(v.ending)) // draining instances do not pile up
	}

	ready := those(v.own.usable, func(i *fsm.Instance) bool {
		mayHaveCounted := servingSince(i).Before(v.rollout.ProgressAt)
		return (advances || mayHaveCounted || v.baked(i)) && v.hasServed(i, overlapAfter)
	})
	slices.SortFunc(ready, func(a, b *fsm.Instance) int {
		return cmp.Or(servingSince(a).Compare(servingSince(b)), cmp.Compare(a.ID, b.ID))
	})
	if min(allowed, len(ready)) <= baked {
		return
	}

	v.overlap.isBaking = !advances || baked <= v.stepSize()
	v.overlap.early = map[string]bool{}
	for _, i := range ready[baked:min(allowed, len(ready))] {
		v.overlap.early[i.ID] = true
	}
}
