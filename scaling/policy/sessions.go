package policy

import (
	"fmt"
	"math"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/internal/text/phrase"
)

// A sticky session stays on its instance, so an added instance gets only new sessions. While one instance is idle, new
// sessions have capacity, and further instances would be idle too. Like the limits of shards, this only holds growth back.
//
// A hash ties load too, but growth moves it: two busy tenants of one instance may part. So a hash holds the policies
// back, while trials still test it, with their back-off.

// tiedIdleShare is the share of the instances that a hash must leave idle. Chance leaves a few of a large group idle.
const tiedIdleShare = 1.0 / 3

// hasIdleInstance reports whether sessions or a hash keep the load away from some instances.
func (d *decider) hasIdleInstance() bool {
	if d.Rules < rulesOfPinnedLoad || d.Idle == 0 {
		return false
	}

	last := &d.basis.Memory.Last
	hasGrownInVain := max(d.Overload.Failures, last.Overload.Failures) > 0 && last.Usual.SlowedAt == 0
	switch {
	case d.Hash == "":
		return true
	case d.routesByShard(): // new instances are idle until shards have moved, and the limits of shards.go say more
		return hasGrownInVain && !d.isFrozen() && !d.hasDominantShard() && d.Serving < d.Shards.Count
	}
	return hasGrownInVain || float64(d.Idle) >= tiedIdleShare*float64(d.Serving)
}

// mayRehash reports whether a trial may test a hash. Any recent growth has done so already.
func (d *decider) mayRehash() bool {
	return d.Hash != "" && d.hasIdleInstance() && d.At.Sub(d.basis.Memory.GrewAt) >= d.backoffAfter(0)
}

// limitOfSessions allows the instances that have load, and one for new sessions.
func (d *decider) limitOfSessions() shardLimit {
	return shardLimit{min(d.loadedInstances()+1, d.From), phrase.LimitSessions}
}

// expectsNewSessions reports whether a policy's forecast is well above its present load, in a group with an idle instance.
// The instances for those sessions must start before they arrive. It is false while the present load is too much for the
// instances that have it, because the forecast may then be more of that load.
func (d *decider) expectsNewSessions(p *fsm.Policy, r fsm.Reading) bool {
	expected, _ := d.Forecast(p.Name)
	if !d.hasIdleInstance() || expected <= similarWithin*r.Total {
		return false
	}
	return !d.traffic.overloaded && !d.exceedsGoal(p, d.limitOfSessions())
}

// largestBurst returns the most instances that a burst may ask for. With sticky sessions that is twice those of the last
// regular evaluation, because only the next one can tell whether added instances get any load. The same goes for a
// hash with a single instance, which cannot have shown an idle one.
func (d *decider) largestBurst() float64 {
	isUntriedHash := d.Hash != "" && !d.routesByShard() && d.basis.Memory.Last.Serving <= 1
	if d.Rules < rulesOfPinnedLoad || !(d.Sticky || isUntriedHash) {
		return math.Inf(1)
	}
	return float64(2 * max(d.basis.Memory.Last.Serving, 1))
}

// sessionLimitText explains the limit of sticky sessions or a hash, and names the remedy.
func (d *decider) sessionLimitText() string {
	ties, remedy := Tie(&d.Observation)
	return fmt.Sprintf("%s the load on %d of %s, so further instances would be idle too; %s",
		ties, d.loadedInstances(), format.Count(d.Serving, "instance"), remedy)
}

// Tie returns what keeps a group's load away from its idle instances, as a subject with its verb, and the remedy.
func Tie(o *fsm.Observation) (ties, remedy string) {
	const stronger = "give the instances more CPU or workers, or "
	switch o.Hash {
	case "":
		return "sticky sessions keep", phrase.StickyLoadRemedy
	case fsm.HashOfSession:
		return "hashed sessions keep", phrase.StickyLoadRemedy
	case fsm.HashOfAddress:
		return "the hash of the clients' addresses (ip_hash) keeps", stronger + "choose another --balancer if any instance can serve a client"
	case fsm.HashOfShard:
		return "a few busy shards keep", stronger + "spread the busy keys: paceline keyspace update " + o.Shards.Keyspace + " --placement load"
	}
	return "the hash of " + o.Hash + " keeps", stronger + "choose a --hash-on with more values, or another --balancer"
}
