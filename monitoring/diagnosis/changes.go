package diagnosis

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/slowness"
	"github.com/pacelinehq/paceline/monitoring/diagnosis/shortfall"
)

// wholeGroup returns what has changed for all instances. If nothing has, the cause is outside.
func (d *diagnosis) wholeGroup(t trouble) verdict {
	usual, overload, why := d.wholePastOf(t), d.overloadOf(t.group), "paceline group why "+t.Name
	asked, served := d.growthOfLoad(t, usual)
	isRefusing, mayGrow, hasHelped := t.isRefusing(), overload.Failures == 0, overload.State == fsm.OverloadHelped
	isFull := hasHelped || d.table.groups[t.Name].sumSince(d.Now.Add(-reportMaxAge)).Waiting > 0

	deploy, other := d.rolloutBefore(t), d.slowDependency(t)
	short, exhausted := d.faultOfAllNodes(t.group, cpuPressure, memoryPressure), d.exhaustedByAll(t.group)
	outside := verdict{place: client.PlaceOutside, hint: "look for a slow dependency, such as a database, or for a client with expensive requests; details: " + why}
	if isRefusing {
		outside.hint = "check what it calls, such as a database, a resolver or a provider, and its new log lines: " + why
	}

	switch {
	case other != nil && deploy == nil && (!isRefusing || t.slow.steps > 0):
		return verdict{place: client.PlaceDependency, cause: "group " + other.Name + ", on which it depends, is slow too",
			hint: "first see: paceline group why " + other.Name, follows: identity{requestsSlow, other.Name}}
	case served > 0 && isFull && mayGrow && !isRefusing:
		return d.needsCapacity(t, client.PlaceLoad, fmt.Sprintf("its load is %.1f times the usual one", served))
	case usual.Requests == 0 && t.hasQueue && mayGrow:
		return d.needsCapacity(t, "", "")
	case deploy != nil:
		return verdict{place: client.PlaceDeploy, cause: "this began with the deploy of " + deploy.To.String(),
			hint: "if that is the cause, roll it back: paceline group rollback " + t.Name}
	case short != (identity{}) && !isRefusing:
		return verdict{place: client.PlaceNode, cause: "all its nodes are short of CPU or memory", hint: strings.ReplaceAll(pressures[short.code].hint, "NODE", short.name), follows: short}
	case exhausted == client.ResourceCPU && mayGrow && !isRefusing:
		return d.needsCapacity(t, client.PlaceProgram, "its instances use nearly all their CPU")
	case exhausted != "":
		return verdict{place: client.PlaceProgram, cause: "its instances use nearly all their " + exhausted, hint: "look for a leak, and for new log lines: " + why}
	case asked > 0 && mayGrow:
		return verdict{cause: fmt.Sprintf("its load is %.1f times the usual one", asked),
			hint: "either it is too small, or clients repeat requests that a dependency holds up or fails; check that first: " + why}
	case !mayGrow:
		outside.cause = "a trial with more instances failed, so the cause is probably outside the group"
	case usual.Requests == 0 || !d.areMostAffected(t, usual):
		return verdict{}
	case hasHelped:
		outside.cause, outside.helps = "no deploy or added load explains it, so the cause is probably outside the group, but more instances have helped", true
	case t.healthy == 1:
		outside.cause = "no deploy or added load explains it, so the cause is in its only instance, or outside the group"
	default:
		outside.cause = "no instance, deploy or added load explains it, so the cause is probably outside the group"
	}
	return outside
}

// wholePastOf returns a group's past, or zero if much of its traffic enters through nodes that have none, such as restarted ones.
func (d *diagnosis) wholePastOf(t trouble) Usual {
	var unknown uint64
	for _, n := range d.nodes {
		if _, hasPast := d.Reports[n.name].Usual[t.Name]; !hasPast {
			unknown += d.trafficThrough(n, t.group).sumSince(time.Time{}).Requests
		}
	}
	if float64(unknown) > partShare*float64(d.table.groups[t.Name].sumSince(time.Time{}).Requests) {
		return Usual{}
	}
	return d.usualOf(t.Name)
}

// needsCapacity returns a verdict that advises more instances, unless the group leaves some of its own idle.
func (d *diagnosis) needsCapacity(t trouble, place, cause string) verdict {
	requests := func(i *fsm.Instance) float64 { return float64(d.table.parts[i.ID].sumSince(t.since).Requests) }
	var all float64
	for _, i := range t.instances {
		all += requests(i)
	}

	for _, i := range t.instances {
		hadPeers := slices.ContainsFunc(t.instances, func(peer *fsm.Instance) bool { return peer != i && peer.Serves() && peer.HealthSince.Before(t.since) })
		if hadPeers && all >= minTimed && requests(i) > nodeShare*all {
			return verdict{place: client.PlaceTiedLoad, cause: d.describe(i) + " gets nearly all its requests", hint: tiedLoadHint(i), instances: i.ID}
		}
	}

	hint := cmp.Or(shortfall.GrowthRemedy(d.State, t.Group, d.Now), "add instances, or see what limits the size: paceline group why "+t.Name)
	return verdict{place: place, cause: cause, hint: hint, helps: true}
}

// growthOfLoad returns how many times its usual requests, and its usual successes, a group has lately had. Lost instances count as
// more load. Each is 0 unless it is clearly more.
func (d *diagnosis) growthOfLoad(t trouble, usual Usual) (asked, served float64) {
	traffic, from := d.table.groups[t.Name], latest(t.since, d.Now.Add(-recentWindow))
	if len(traffic) == 0 || usual.Instances == 0 {
		return 0, 0
	}

	f, margin := traffic.sumSince(from), moreLoad
	if f.Waiting > 0 {
		margin = fullLoad
	}
	steps := math.Ceil(time.Unix(traffic.newestFirst()[0], 0).Sub(from).Seconds() / Step.Seconds())
	size := min(float64(max(t.healthy, 1)), float64(usual.Instances)) // growth for an overload must not hide its load
	growth := func(count, perStep float32) float64 {
		expected := float64(perStep/usual.Instances) * size * max(steps, 1)
		if float64(count) <= margin*expected+2*math.Sqrt(expected) {
			return 0
		}
		return float64(count) / expected
	}
	return growth(float32(f.Requests), usual.Requests), growth(float32(successes(f)), usual.Requests)
}

// areMostAffected reports whether most instances that have had requests differ from the past by their errors, or else by their times.
func (d *diagnosis) areMostAffected(t trouble, usual Usual) bool {
	affected, used := 0, 0
	for _, i := range t.instances {
		f := d.table.parts[i.ID].sumSince(t.since)
		isSlow := slowness.ThresholdFor(true).IsExceeded(f.Times.Typical(), []time.Duration{usual.Times.Typical()})
		if f.Errors > 0 || (isSlow && t.errors.failed() == 0) {
			affected++
		}
		if f.Requests > 0 {
			used++
		}
	}

	areErrorsNew := t.errors.failed() >= loneErrors && usual.isExceededBy(t.errors.Flow)
	return 2*affected > used && (areErrorsNew || t.errors.failed() == 0)
}

// rolloutBefore returns the deploy during or just after which a trouble began, or nil.
func (d *diagnosis) rolloutBefore(t trouble) *fsm.Rollout {
	r := d.State.LastRollout(t.Name)
	if r == nil || r.From.IsZero() || r.Rollback || r.To != t.Release() {
		return nil
	}
	if t.since.Before(r.StartedAt.Add(-batchSteps*Step)) || (!r.EndedAt.IsZero() && t.since.Sub(r.EndedAt) > justBefore) {
		return nil
	}
	return r
}

// slowDependency returns a dependency that became slower than usual early enough to explain a trouble, or nil. Of two
// groups that depend on each other, only the one that was slow first explains the other.
func (d *diagnosis) slowDependency(t trouble) *group {
	for _, other := range d.dependenciesOf(t.group) {
		if other.slow.steps == 0 || other.slow.since.Sub(t.since) > detectionLag {
			continue
		}
		if other.slow.since.Before(t.since) || !slices.Contains(d.dependenciesOf(other), t.group) {
			return other
		}
	}
	return nil
}
