package scaling

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/canary"
)

const (
	// repeatedKills is how many instances must run out of memory before their version has failed.
	repeatedKills = 2
	// maxHold is how much longer than the bake time an old instance stays while harm is likely.
	maxHold = 20 * time.Second
)

// finding returns what the proxies' counts say of the group's present comparison, and whether they say anything.
func (v *view) finding() (canary.Finding, bool) {
	f, ok := v.Findings[v.group.Name]
	if !ok || f.Comparison.IsZero() || f.Comparison != v.fleet.state.Comparison(v.group.Name) {
		return canary.Finding{}, false
	}

	if f.RestsOnGap && !v.isGapVersionsFault(v.fleet.state.LastRollout(v.group.Name)) {
		f.Suspicion = ""
		if f.Reason == "" {
			f.New, f.Old = fsm.Measurement{}, fsm.Measurement{}
		}
	}
	return f, true
}

// harmVerdict says what harm the version of the rollout under way does, or "". It writes the measurements that
// show it into p. The traffic of canary steps is left to the canary's judge.
func (v *view) harmVerdict(p *fsm.RolloutProgress) string {
	if v.fleet.state.Comparison(v.group.Name).IsZero() {
		return ""
	}

	f, _ := v.finding()
	if f.Harm == canary.HarmProven && (v.stage() == 0 || v.rollout.HasSwitched()) {
		p.Canary = f.New
		p.Baseline = f.Old
		return storable(f.Reason)
	}

	if v.oldIsIll() {
		return ""
	}
	return v.memoryVerdict(v.rollout)
}

// failsMostRequests reports whether a version failed at least half of its requests, while another one did not.
func failsMostRequests(bad, good fsm.Measurement) bool {
	return bad.Requests > 0 && 2*bad.Errors >= bad.Requests && 4*good.Errors < good.Requests
}

// memoryVerdict says that a rollout's version keeps running out of memory and the old one did not, or "". Kills on
// one node prove nothing while the version serves on others.
func (v *view) memoryVerdict(r *fsm.Rollout) string {
	kills := those(v.all, func(i *fsm.Instance) bool {
		return i.Release() == r.To && i.RanOutOfMemory() && !i.Since.Before(r.JudgedFrom)
	})
	if len(kills) < repeatedKills || v.lastOldKill(r) != nil || v.onlyRaisesMemory(r) {
		return ""
	}

	isElsewhere := func(i *fsm.Instance) bool { return i.Node != kills[0].Node }
	servesElsewhere := slices.ContainsFunc(those(v.own.usable, serves), isElsewhere)
	if servesElsewhere && !slices.ContainsFunc(kills, isElsewhere) {
		return ""
	}
	return fmt.Sprintf("%d instances ran out of memory, which those of %s did not", len(kills), r.FromName())
}

// lastOldKill returns the newest instance of the version before a rollout that ran out of memory, or nil.
func (v *view) lastOldKill(r *fsm.Rollout) *fsm.Instance {
	for _, i := range slices.Backward(v.all) {
		if i.Release() != r.To && i.Release().SameVersion(r.From) && i.RanOutOfMemory() {
			return i
		}
	}
	return nil
}

// onlyRaisesMemory reports whether a rollout changes nothing but a higher memory limit. A rollback could not help.
func (v *view) onlyRaisesMemory(r *fsm.Rollout) bool {
	from := v.fleet.template(r.From.Template, r.From.Version)
	to := v.fleet.template(r.To.Template, r.To.Version)
	return from != nil && to != nil && len(r.Changes) == 1 && to.Resources.MemoryMiB > from.Resources.MemoryMiB && from.Resources.MemoryMiB > 0
}

// isHarmEvidence reports whether a judgement that is under way still needs the row of an ended instance.
func (v *view) isHarmEvidence(i *fsm.Instance) bool {
	if (!i.IsControl() && !i.RanOutOfMemory()) || v.fleet.state.Comparison(v.group.Name).IsZero() {
		return false
	}

	r := v.fleet.state.LastRollout(v.group.Name)
	if i.ControlOf == r.ID || i == v.lastOldKill(r) {
		return true
	}
	kills := those(v.all, func(k *fsm.Instance) bool { return k.Release() == r.To && k.RanOutOfMemory() })
	return slices.Contains(kills[max(0, len(kills)-v.Limits.KeepEnded):], i)
}

// holdsReplacement reports whether old instances stay a little longer because harm is likely. Once they are gone,
// proof needs a watch. Too little traffic holds nothing.
func (v *view) holdsReplacement() bool {
	if v.rollout == nil || !v.traffic.IsZero() {
		return false
	}
	if f, _ := v.finding(); f.Harm != canary.HarmLikely {
		return false
	}

	var healthyAt time.Time
	for _, i := range those(v.own.usable, v.baked) {
		healthyAt = later(healthyAt, i.HealthyAt)
	}
	return v.wakeAt(healthyAt.Add(v.bake() + maxHold))
}

// limitHarm adjusts the numbers of the sides to what the traffic has shown.
func (v *view) limitHarm() {
	if v.holdsReplacement() {
		v.old.keep = max(v.old.keep, min(len(v.old.usable), v.group.Desired))
		v.own.want = min(v.own.want, max(len(v.own.usable), v.group.Desired-len(v.old.usable)))
	}

	if v.dropsBadVersion() {
		v.old.keep = 0
		v.old.want = 0
		v.own.want = v.own.keep
	}
}

// dropsBadVersion reports whether a rollback stops all instances of the bad version before their replacements serve.
// That takes a version which fails most requests, so that its instances carry no load, and good instances for half of
// the size, so that these are not overwhelmed. Any other version is replaced within maxUnavailable.
func (v *view) dropsBadVersion() bool {
	bad, found := v.uselessRelease()
	if !found || !v.traffic.IsZero() {
		return false
	}

	hasOthers := slices.ContainsFunc(v.old.usable, func(i *fsm.Instance) bool { return i.Release() != bad })
	good := count(v.own.usable, serves)
	return !hasOthers && good > 0 && 2*good >= v.group.Desired
}

// uselessRelease returns the release that the group is rolling back from, if that failed most requests.
func (v *view) uselessRelease() (fsm.Release, bool) {
	r := v.rollout
	switch {
	case r == nil:
		return fsm.Release{}, false
	case r.State == fsm.RolloutRollingBack:
		return r.To, failsMostRequests(r.Canary, r.Baseline)
	case r.Reverts == 0:
		return fsm.Release{}, false
	}

	watched, ok := v.fleet.state.Rollouts.Get(fsm.RolloutKey(r.Group, r.Reverts))
	return r.From, ok && failsMostRequests(watched.Watch.New, watched.Watch.Old)
}

// storable returns a text as the replicated state accepts it.
func storable(text string) string { return shorten(strings.ToValidUTF8(text, "?")) }

// joinShort joins two clauses. If they are too long to store, it shortens the first one, to no less than half.
func joinShort(first, second string) string {
	const separator, ellipsis = "; ", "…"
	allowed := max(maxReason/2, maxReason-len(second)-len(separator))
	if len(first) > allowed {
		first = strings.ToValidUTF8(first[:allowed-len(ellipsis)], "") + ellipsis
	}
	return first + separator + second
}
