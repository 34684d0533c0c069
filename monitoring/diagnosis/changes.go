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

// wholeGroup returns the verdict on a trouble that no part of its group explains.
func (d *diagnosis) wholeGroup(t trouble) verdict {
	usual := d.wholePastOf(t.group)
	return cmp.Or(d.recentChange(t, usual), d.scarceResource(t), d.remainingCause(t, usual))
}

// recentChange returns what has changed for all instances: a dependency, the load or the version.
func (d *diagnosis) recentChange(t trouble, usual Usual) verdict {
	deploy, other := d.rolloutBefore(t), d.slowDependency(t)
	_, served := d.growthOfLoad(t.group, t.since, usual)
	isFull := d.hasGrowthHelped(t.group) || d.table.groups[t.Name].sumSince(d.Now.Add(-reportMaxAge)).Waiting > 0

	switch {
	case other != nil && deploy == nil && (!t.isRefusing() || t.slow.steps > 0):
		return verdict{place: client.PlaceDependency, cause: "group " + other.Name + ", on which it depends, is slow too",
			hint: "first see: " + whyCommand(other), follows: identity{requestsSlow, other.Name}}
	case served > 0 && isFull && d.mayGrowthHelp(t):
		return d.needsCapacity(t, client.PlaceLoad, fmt.Sprintf("its load is %.1f times the usual one", served))
	case usual.Requests == 0 && t.hasQueue && d.mayGrowthHelp(t): // without a past, a queue counts as an overload
		return d.needsCapacity(t, "", "")
	case deploy != nil:
		return verdict{place: client.PlaceDeploy, cause: "this began with the deploy of " + deploy.To.String(),
			hint: "if that is the cause, roll it back: paceline group rollback " + t.Name}
	}
	return verdict{}
}

// scarceResource returns the resource that all of a group's nodes, or all of its instances, have nearly used up.
func (d *diagnosis) scarceResource(t trouble) verdict {
	switch short, exhausted := d.faultOfAllNodes(t.group, cpuPressure, memoryPressure), d.exhaustedByAll(t.group); {
	case short != (identity{}) && !t.isRefusing():
		return verdict{place: client.PlaceNode, cause: "all its nodes are short of CPU or memory", hint: strings.ReplaceAll(pressures[short.code].hint, "NODE", short.name), follows: short}
	case exhausted == client.ResourceCPU && d.mayGrowthHelp(t):
		return d.needsCapacity(t, client.PlaceProgram, "its instances use nearly all their CPU")
	case exhausted != "":
		return verdict{place: client.PlaceProgram, cause: "its instances use nearly all their " + exhausted, hint: "look for a leak, and for new log lines: " + whyCommand(t.group)}
	}
	return verdict{}
}

// remainingCause places the cause outside the group, unless more requests may explain it, or the evidence is too thin.
func (d *diagnosis) remainingCause(t trouble, usual Usual) verdict {
	why := whyCommand(t.group)
	outside := verdict{place: client.PlaceOutside, hint: "look for a slow dependency, such as a database, or for a client with expensive requests; details: " + why}
	if t.isRefusing() {
		outside.hint = "check what it calls, such as a database, a resolver or a provider, and its new log lines: " + why
	}

	switch asked, _ := d.growthOfLoad(t.group, t.since, usual); {
	case d.hasGrowthFailed(t.group):
		outside.cause = "a trial with more instances failed, so the cause is probably outside the group"
	case asked > 0:
		return verdict{cause: fmt.Sprintf("its load is %.1f times the usual one", asked),
			hint: "either it is too small, or clients repeat requests that a dependency holds up or fails; check that first: " + why}
	case usual.Requests == 0 || !d.areMostAffected(t, usual):
		return verdict{}
	case d.hasGrowthHelped(t.group):
		outside.cause, outside.helps = "no deploy or added load explains it, so the cause is probably outside the group, but more instances have helped", true
	case t.healthy == 1:
		outside.cause = "no deploy or added load explains it, so the cause is in its only instance, or outside the group"
	default:
		outside.cause = "no instance, deploy or added load explains it, so the cause is probably outside the group"
	}
	return outside
}

// mayGrowthHelp reports whether neither an undone trial nor the instances' own error responses speak against more instances.
func (d *diagnosis) mayGrowthHelp(t trouble) bool {
	return !d.hasGrowthFailed(t.group) && !t.isRefusing()
}

func (d *diagnosis) hasGrowthFailed(g *group) bool { return d.overloadOf(g).Failures > 0 }

func (d *diagnosis) hasGrowthHelped(g *group) bool {
	return d.overloadOf(g).State == fsm.OverloadHelped
}

func whyCommand(g *group) string { return "paceline group why " + g.Name }

// wholePastOf returns a group's past, or zero if much of its traffic enters through nodes that have none, such as restarted ones.
func (d *diagnosis) wholePastOf(g *group) Usual {
	var unknown uint64
	for _, n := range d.nodes {
		if _, hasPast := d.Reports[n.name].Usual[g.Name]; !hasPast {
			unknown += d.trafficThrough(n, g).sumSince(time.Time{}).Requests
		}
	}
	if float64(unknown) > partShare*float64(d.table.groups[g.Name].sumSince(time.Time{}).Requests) {
		return Usual{}
	}
	return d.usualOf(g.Name)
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

	hint := cmp.Or(shortfall.GrowthRemedy(d.State, t.Group, d.Now), "add instances, or see what limits the size: "+whyCommand(t.group))
	return verdict{place: place, cause: cause, hint: hint, helps: true}
}

// growthOfLoad returns how many times its usual requests, and its usual successes, a group has lately had. Lost instances count as
// more load. Each is 0 unless it is clearly more.
func (d *diagnosis) growthOfLoad(g *group, since time.Time, usual Usual) (asked, served float64) {
	traffic, from := d.table.groups[g.Name], latest(since, d.Now.Add(-recentWindow))
	if len(traffic) == 0 || usual.Instances == 0 {
		return 0, 0
	}

	f, margin := traffic.sumSince(from), moreLoad
	if f.Waiting > 0 {
		margin = fullLoad
	}
	steps := math.Ceil(time.Unix(traffic.newestFirst()[0], 0).Sub(from).Seconds() / Step.Seconds())
	size := min(float64(max(g.healthy, 1)), float64(usual.Instances)) // growth for an overload must not hide its load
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
