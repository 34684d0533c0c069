package rollout

import (
	"fmt"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/canary"
	"github.com/pacelinehq/paceline/scaling/internal/compare"
	"github.com/pacelinehq/paceline/scaling/internal/group"
	"github.com/pacelinehq/paceline/scaling/internal/instance"
	"github.com/pacelinehq/paceline/scaling/internal/reason"
)

const (
	// repeatedKills is how many instances must run out of memory before their version has failed.
	repeatedKills = 2
	// maxHold is how much longer than the bake time an old instance stays while harm is likely.
	maxHold = 20 * time.Second
	// linkHold is how long old instances stay after a linked group has gone down. By then, health checks and proxies have
	// shown whether the old version needs that group.
	linkHold = time.Minute
)

// harmVerdict judges the rollout's version by its traffic and its memory. It leaves canary steps to [canaryVerdict].
func harmVerdict(g *group.Group) verdict {
	if g.State.Comparison(g.Spec.Name).IsZero() {
		return verdict{}
	}
	if f := g.Finding; f.Harm == canary.HarmProven && (StepShare(g) == 0 || g.Rollout.HasSwitched()) {
		return verdict{reason.Storable(f.Reason), &figures{f.New, f.Old}}
	}
	if OldIsIll(g) {
		return verdict{}
	}
	return verdict{reason: MemoryVerdict(g, g.Rollout)}
}

// MemoryVerdict says that a rollout's version keeps running out of memory while the old one did not, or returns "".
// Memory kills on one node prove nothing while the version serves on other nodes.
func MemoryVerdict(g *group.Group, r *fsm.Rollout) string {
	kills := MemoryKills(g, r).Where(func(i *fsm.Instance) bool { return !i.Since.Before(r.JudgedFrom) })
	if len(kills) < repeatedKills || lastOldKill(g, r) != nil || onlyRaisesMemory(g, r) {
		return ""
	}

	isElsewhere := func(i *fsm.Instance) bool { return i.Node != kills[0].Node }
	servesElsewhere := g.Usable[own].Where(instance.Serves).Any(isElsewhere)
	if servesElsewhere && !kills.Any(isElsewhere) {
		return ""
	}
	return fmt.Sprintf("%d instances ran out of memory, which those of %s did not", len(kills), r.FromName())
}

// MemoryKills returns the instances of a rollout's release that ran out of memory.
func MemoryKills(g *group.Group, r *fsm.Rollout) instance.List {
	return g.Instances.Where(func(i *fsm.Instance) bool { return i.Release() == r.To && i.RanOutOfMemory() })
}

// lastOldKill returns the newest instance of the version before a rollout that ran out of memory, or nil.
func lastOldKill(g *group.Group, r *fsm.Rollout) *fsm.Instance {
	for _, i := range slices.Backward(g.Instances) {
		if i.Release() != r.To && i.Release().SameVersion(r.From) && i.RanOutOfMemory() {
			return i
		}
	}
	return nil
}

// onlyRaisesMemory reports whether a rollout's only change is a higher memory limit, so that a rollback could not help.
func onlyRaisesMemory(g *group.Group, r *fsm.Rollout) bool {
	from, to := g.Ledger.Template(r.From), g.Ledger.Template(r.To)
	return from != nil && to != nil && len(r.Changes) == 1 && to.Resources.MemoryMiB > from.Resources.MemoryMiB && from.Resources.MemoryMiB > 0
}

// IsHarmEvidence reports whether a comparison of versions that is under way still needs the row of an ended instance.
func IsHarmEvidence(g *group.Group, i *fsm.Instance) bool {
	if (!i.IsControl() && !i.RanOutOfMemory()) || g.State.Comparison(g.Spec.Name).IsZero() {
		return false
	}

	r := g.State.LastRollout(g.Spec.Name)
	newestKills := MemoryKills(g, r).Last(g.Limits.KeepEnded)
	return i.ControlOf == r.ID || i == lastOldKill(g, r) || slices.Contains(newestKills, i)
}

// PausesForHarm reports whether old instances stay a little longer because harm is likely. Once they are gone, only a
// watch could prove the harm. They also stay at the start of a linked group's outage, and throughout an outage in which
// both versions fail.
func PausesForHarm(g *group.Group) (pauses bool, wake time.Time) {
	linkHoldEnd := g.IfAhead(g.Outages[g.Spec.Name].LinkDownSince.Add(linkHold))
	isInOutage := oldFailsInOutage(g) || (g.IsTrying() && !linkHoldEnd.IsZero())
	if isInOutage && g.Traffic.IsZero() && g.Usable[own].Serving() > 0 {
		return true, linkHoldEnd
	}
	if g.Rollout == nil || !g.Traffic.IsZero() || g.Finding.Harm != canary.HarmLikely {
		return false, time.Time{}
	}

	var healthyAt time.Time // of the newest baked instance, from which the pause counts
	for _, i := range g.Usable[own].Where(g.HasBaked) {
		healthyAt = compare.Later(healthyAt, i.HealthyAt)
	}
	end := g.IfAhead(healthyAt.Add(g.BakeTime() + maxHold))
	return !end.IsZero(), compare.Sooner(end, g.NextBake(own))
}

// DropsBadVersion reports whether a rollback stops all instances of the bad version before their replacements serve.
// The bad version must fail most requests, so that its instances bear no load. And half of the size must be good
// instances, so that these are not overwhelmed. Any other version is replaced within maxUnavailable.
func DropsBadVersion(g *group.Group) bool {
	bad, isUseless := uselessRelease(g)
	if !isUseless || !g.Traffic.IsZero() {
		return false
	}

	hasOthers := g.Usable[old].Any(func(i *fsm.Instance) bool { return i.Release() != bad })
	good := g.Usable[own].Serving()
	return !hasOthers && good > 0 && 2*good >= g.Spec.Desired
}

// uselessRelease returns the release from which the group is rolling back, and whether it failed most requests.
func uselessRelease(g *group.Group) (fsm.Release, bool) {
	r := g.Rollout
	switch {
	case g.RolloutIs(fsm.RolloutRollingBack):
		return r.To, failsMostRequests(r.Canary, r.Baseline)
	case r == nil || r.Reverts == 0:
		return fsm.Release{}, false
	}

	// This rollout reverts an earlier one, whose watch has the figures.
	watched, ok := g.State.Rollouts.Get(fsm.RolloutKey(r.Group, r.Reverts))
	return r.From, ok && failsMostRequests(watched.Watch.New, watched.Watch.Old)
}

// failsMostRequests reports whether one version failed at least half of its requests, and the other less than a quarter.
func failsMostRequests(bad, good fsm.Measurement) bool {
	return bad.Requests > 0 && 2*bad.Errors >= bad.Requests && 4*good.Errors < good.Requests
}
