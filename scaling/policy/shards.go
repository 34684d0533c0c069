package policy

import (
	"fmt"
	"math"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/internal/text/phrase"
)

// In a group that routes by shard, only a shard's owner can serve its requests. So the load that requests cause can use
//
//   - at most one instance for each shard,
//   - one instance for a hot shard, plus those that the other shards need, and
//   - only the present owners, while the shard map is frozen.
//
// These limits only hold growth back. They never shrink a group.

const (
	// A shard dominates if it has this many times the requests that the other shards bring to an instance.
	dominanceFactor = 3
	// soleOwnerShare replaces that factor for a single instance, where no other instance shows what the other shards need.
	soleOwnerShare = 0.95
	// negligibleLoad is the share of an instance for which the other shards get no instance of their own.
	negligibleLoad = 0.1
)

// noLimit is the size that a load can use if the shards do not limit it.
const noLimit = math.MaxInt

// shardLimit is the most instances that a load can use, and the reason: a value of [fsm.Evaluation.ShardLimit].
type shardLimit struct {
	size   int
	reason string
}

func (d *decider) routesByShard() bool { return d.Rules >= rulesOfState && d.Shards.Count > 0 }

// hasPinnedLoad reports whether shards or sessions decide which instances get the load.
func (d *decider) hasPinnedLoad() bool { return d.routesByShard() || d.hasIdleInstance() }

// isFrozen reports whether a frozen shard map keeps shards from instances that could otherwise get one.
func (d *decider) isFrozen() bool {
	return d.Rules >= rulesOfPinnedLoad && d.Shards.FrozenOwners > 0 && d.Shards.FrozenOwners < d.Shards.Count
}

// loadedInstances returns how many instances sticky sessions or a frozen shard map let have load.
func (d *decider) loadedInstances() int {
	switch {
	case d.hasIdleInstance():
		return max(d.Serving-d.Idle, 1)
	case d.isFrozen():
		return d.Shards.FrozenOwners
	}
	return d.Serving
}

// limitWith returns the group's tightest limit, given the size that a hot shard allows.
func (d *decider) limitWith(hotShardSize int) shardLimit {
	switch {
	case d.hasIdleInstance():
		return d.limitOfSessions()
	case !d.routesByShard():
		return shardLimit{size: noLimit}
	case d.isFrozen(): // no remedy for a hot shard works before this one
		return shardLimit{min(hotShardSize, d.Shards.FrozenOwners), phrase.LimitFrozen}
	case hotShardSize < d.Shards.Count:
		return shardLimit{hotShardSize, fsm.LimitHotShard}
	}
	return shardLimit{d.Shards.Count, fsm.LimitShards}
}

// limitOf returns the limit of a policy's proposals. Schedules, fallbacks, custom metrics and values of the whole group have
// none: they may stand for work that does not follow the shards.
func (d *decider) limitOf(p *fsm.Policy) shardLimit {
	if !d.hasPinnedLoad() || p.Schedule != nil || !fsm.IsBuiltin(p.Metric) {
		return shardLimit{size: noLimit}
	}

	r, ok := readingFor(p, &d.Observation)
	if r.Shared || (!ok && !d.IsBurst()) || d.expectsNewSessions(p, r) {
		return shardLimit{size: noLimit}
	}
	return d.limitWith(d.sizeBesideHotShard(p, r))
}

// sizeBesideHotShard returns the size that a policy needs if the busiest shard gets one instance.
func (d *decider) sizeBesideHotShard(p *fsm.Policy, r fsm.Reading) int {
	goal := goalOf(p) * max(d.Weight, 1)
	switch {
	case !growsWhenHigh(p) || p.Metric == "memory":
		return noLimit
	case d.IsBurst():
		return d.sizeForOtherBursts(burstCapacity(p, d.basis, &d.Observation))
	case p.Metric == "requests":
		expected, _ := d.Forecast(p.Name)
		return d.sizeForOtherShards(r.Total, max(r.Total, expected), min(goal, d.learnedCapacity()))
	case (p.Metric == "waiting" || p.Metric == "inflight") && d.isOnlyHotOwnerOverloaded():
		return 1
	case p.Metric == "waiting" || !d.hasDominantShard(): // waiting is not measured for each instance
		return noLimit
	case p.IsStep() && p.Operator.Holds(r.Others, p.Threshold):
		return noLimit
	case p.IsStep():
		return 1
	}
	return onePlus(r.Others * float64(max(d.Serving-1, 0)) / p.Target)
}

// sizeForOtherShards returns the size for some requests per second, if those of the busiest shard are too many for one
// instance. planned includes the forecast.
func (d *decider) sizeForOtherShards(arriving, planned, each float64) int {
	isHot := d.Shards.Share*arriving > each || d.isOnlyHotOwnerOverloaded()
	if !isHot || each <= 0 {
		return noLimit
	}
	return onePlus((1 - d.Shards.Share) * planned / each)
}

// sizeForOtherBursts is sizeForOtherShards for a single second, whose scatter must not pass for load on the other shards.
func (d *decider) sizeForOtherBursts(each float64) int {
	if d.Shards.Share*d.Burst.Requests <= each {
		return noLimit
	}

	others := (1 - d.Shards.Share) * d.Burst.Requests
	return onePlus((others - burstMargin*math.Sqrt(others)) / each)
}

// onePlus returns one instance for the hot shard, plus those for the load of the others, which is in instances.
func onePlus(others float64) int { return 1 + ceil(max(others*(1+headroom)-negligibleLoad, 0)) }

// hasDominantShard reports whether the busiest shard makes nearly all the load of its owner.
func (d *decider) hasDominantShard() bool {
	share := d.Shards.Share
	if d.Serving <= 1 {
		return share >= soleOwnerShare
	}
	return share*float64(d.Serving) >= dominanceFactor*(1-share)
}

// isOnlyHotOwnerOverloaded reports whether the group is overloaded by its busiest shard, while the other instances keep up.
func (d *decider) isOnlyHotOwnerOverloaded() bool {
	if !d.routesByShard() || !d.traffic.overloaded || !d.hasDominantShard() {
		return false
	}

	serving, rest := float64(d.Serving), 1-d.Shards.Share
	if d.Serving == 1 {
		return true
	}

	// If all instances were slow, each would hold requests in proportion to those that it gets.
	open, isMeasured := d.Reading("inflight")
	holdFew := isMeasured && open.Total > 0 && open.Others <= rest*open.Total/serving/2

	// Requests that wait in a proxy count for all instances alike. But an instance can handle what the mean one completes.
	getFew := similarWithin*rest*d.traffic.arriving/(serving-1) <= d.traffic.completed/serving
	return holdFew || getFew
}

// limitOfTrials returns the most instances that could relieve an overload.
func (d *decider) limitOfTrials() shardLimit {
	if d.mayRehash() {
		return shardLimit{size: noLimit}
	}
	return d.limitOfOverload()
}

// limitOfOverload returns the most instances that an overload's load can use, while it stays where it is.
func (d *decider) limitOfOverload() shardLimit {
	if d.isOnlyHotOwnerOverloaded() {
		return d.limitWith(1)
	}
	return d.limitWith(noLimit)
}

// limitOfCapacity returns the limit for the requests at the learned capacity.
func (d *decider) limitOfCapacity() shardLimit {
	return d.limitWith(d.sizeForOtherShards(d.traffic.arriving, d.traffic.arriving, d.learnedCapacity()))
}

// allows returns a size without the growth beyond the limit.
func (l shardLimit) allows(size, present int) int { return min(size, max(l.size, present)) }

// usefulSize returns a policy's proposal without the instances that could get none of its load.
func (d *decider) usefulSize(p *fsm.Policy) int {
	return d.limitOf(p).allows(d.Finding(p.Name).Size, d.From)
}

// limitToShards holds the winning proposal to its limit. A policy without one may then win instead.
func (d *decider) limitToShards() {
	if !d.hasPinnedLoad() || d.Winner == "" {
		return
	}

	var reason, successor string
	size := 0
	for _, p := range d.basis.Policies {
		if f := d.Finding(p.Name); !f.Proposes() {
			continue
		}

		useful := d.usefulSize(p)
		if p.Name == d.Winner {
			reason = d.limitOf(p).reason
		}
		if useful > size || (useful == size && p.Name == d.Winner) {
			size, successor = useful, p.Name
		}
	}

	if size > d.From && successor != d.Winner {
		d.replaceWinner(successor)
	}
	if d.clamp(reason, size) {
		d.Need = size
	}
}

func (d *decider) replaceWinner(policy string) {
	for k := range d.Findings {
		switch f := &d.Findings[k]; f.Policy {
		case d.Winner:
			f.Verdict = fsm.VerdictProposed
		case policy:
			f.Verdict = fsm.VerdictWon
		}
	}
	d.Winner = policy
}

// noteShardLimit records a limit that the group has reached, while its load is more than the owners should have.
func (d *decider) noteShardLimit() {
	if !d.hasPinnedLoad() {
		return
	}

	if l := d.limitOfOverload(); d.traffic.overloaded && l.size <= d.Serving {
		d.ShardLimit = l.reason
		return
	}
	for _, p := range d.basis.Policies {
		if l := d.limitOf(p); d.applies(p) && l.size <= d.To && d.exceedsGoal(p, l) {
			d.ShardLimit = l.reason
			return
		}
	}
}

// exceedsGoal reports whether a policy's present load, without any headroom, is too much for the instances that get it.
func (d *decider) exceedsGoal(p *fsm.Policy, l shardLimit) bool {
	r, _ := readingFor(p, &d.Observation)
	switch {
	case !growsWhenHigh(p):
		return false
	case leavesInstancesIdle(l.reason) && p.Metric != "memory" && p.Metric != "responseTime": // idle instances lower the mean
		return r.Total > goalOf(p)*max(d.Weight, 1)*float64(d.loadedInstances())
	case p.Metric == "requests":
		return l.reason == fsm.LimitHotShard || r.Total > goalOf(p)*max(d.Weight, 1)*float64(l.size)
	}
	return r.Value > goalOf(p)
}

// leavesInstancesIdle reports whether a limit keeps load from moving that more instances could otherwise share.
func leavesInstancesIdle(limit string) bool {
	return limit == phrase.LimitSessions || limit == phrase.LimitFrozen
}

// shardLimitText explains a limit of shards or sessions, and names the remedy; "" for any other limit.
func (d *decider) shardLimitText(limit string) string {
	s := &d.Shards
	switch limit {
	case phrase.LimitSessions:
		return d.sessionLimitText()
	case phrase.LimitFrozen:
		return fmt.Sprintf("keyspace %s is frozen, so further instances would get no shards; %s", s.Keyspace, phrase.UnfreezeRemedy(s.Keyspace))
	case fsm.LimitShards:
		return fmt.Sprintf("keyspace %s has %s, so further instances would get no requests; add shards with: paceline keyspace reshard %s",
			s.Keyspace, format.Count(s.Count, "shard"), s.Keyspace)
	case fsm.LimitHotShard:
		return fmt.Sprintf("shard %d of keyspace %s gets %.0f%% of the requests, and more instances cannot share it; "+
			"move its owner's other shards away with --placement load, or split it with keyspace reshard", s.Busiest, s.Keyspace, 100*s.Share)
	}
	return ""
}
