package rollout

import (
	"cmp"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/instance/serving"
	"github.com/pacelinehq/paceline/scaling/internal/compare"
	"github.com/pacelinehq/paceline/scaling/internal/group"
	"github.com/pacelinehq/paceline/scaling/internal/instance"
)

// In a group that routes by shard, an old instance gives its shards to a new one, and stays until that has served them
// for the bake time (ADR 123). This file decides how long; handback.go judges a version that fails meanwhile.

// What a rollout waits for.
const (
	awaitsHandover     = "an old instance is handing its shards over"
	awaitsBake         = "a new instance is baking with its shards"
	awaitsTrafficCheck = "a new instance has to pass its traffic check"
	awaitsSuccess      = "a new instance has to serve the requests for its shards"
	awaitsAlarm        = "a new instance has to handle an alarm or a message"
	awaitsComparison   = "the new version failed its requests, questions, alarms or messages, so the old one got its shards back for a comparison"
)

// isOnTrial reports whether the rollout's version has to prove itself on real keys.
func isOnTrial(g *group.Group) bool {
	return g.ShardTrial != nil && g.IsTrying() && !g.RolloutIs(fsm.RolloutFailed) && len(g.Usable[old]) > 0
}

// holdForShards keeps the old instances that still serve shards, and all of them while a new owner has yet to prove itself.
func holdForShards(g *group.Group) (s group.Shares, wake time.Time) {
	s = g.Shares
	if !isOnTrial(g) {
		return s, wake
	}

	handovers := g.ShardTrial.Handovers()
	wait, wake := awaitedProof(g, handovers)
	if isShort := len(g.Usable[old])+len(g.Usable[own]) <= g.Spec.Desired; isShort { // [MakeCapacity] ignores the shares
		s.ShardWait = cmp.Or(wait, awaitedHandover(g))
	}

	keep := len(g.Usable[old])
	if wait == "" {
		keep = g.Usable[old].Count(func(i *fsm.Instance) bool { return i.GetsTraffic() && !handovers[i.ID].IsZero() })
		wait = awaitsHandover
		if g.Usable[own].Any(failsTrafficCheck) {
			wait = awaitsTrafficCheck
		}
	}

	keep = min(keep, g.Spec.Desired)
	if keep > s.Keep[old] || wait == awaitsComparison || wait == IllAsWell {
		s.ShardWait = wait
	}
	if keep > s.Keep[old] {
		s.Keep[old] = keep
		s.Want[own] = min(s.Want[own], max(len(g.Usable[own]), g.Spec.Desired-keep))
	}
	return s, wake
}

// awaitedHandover says that a shard is on its way from an old instance to a new one, or returns "".
func awaitedHandover(g *group.Group) string {
	for _, shard := range g.ShardTrial.Shards {
		from, hasOwner := g.State.Instances.Get(shard.Owner)
		to, isMoving := g.State.Instances.Get(shard.Next)
		if hasOwner && isMoving && g.IsOutdated(from) && !g.IsOutdated(to) {
			return awaitsHandover
		}
	}
	return ""
}

func failsTrafficCheck(i *fsm.Instance) bool { return i.Serves() && !i.GetsTraffic() }

// onlyOldPasses reports whether all healthy new instances fail their traffic check, while an old one passes its own.
func onlyOldPasses(g *group.Group) bool {
	passes := (*fsm.Instance).GetsTraffic
	return g.Usable[own].Serving() > 0 && !g.Usable[own].Any(passes) && g.Usable[old].Any(passes)
}

// awaitedProof says what the new owners have yet to show, or returns "". Without requests, that is only the bake time.
func awaitedProof(g *group.Group, handovers map[string]time.Time) (wait string, wake time.Time) {
	switch {
	case bothFail(g):
		return IllAsWell, wake
	case g.Rollout.IsHandedBack():
		return awaitsComparison, wake
	}

	owners, since := newOwners(g, handovers), ownersReadyAt(g, handovers)
	bakeEnd := g.IfAhead(since.Add(g.BakeTime()))
	couldServe := func(i *fsm.Instance) bool { return serving.HasServed(g.State, i) } // or else waiting protects nothing
	switch {
	case owners.Any(failsTrafficCheck) && g.Usable[old].Any(couldServe), onlyOldPasses(g):
		return awaitsTrafficCheck, wake
	case !bakeEnd.IsZero():
		return awaitsBake, bakeEnd
	case owesAlarm(g) && len(owners) > 0:
		return awaitsAlarm, wake
	}

	for _, e := range evidenceOf(g) {
		isUnproven := (!g.HasFinding() && !e.isOfAlarms) || (e.IsUnproven && !e.isOneKeyExcused())
		patienceEnd := g.IfAhead(since.Add(g.BakeTime() + e.patience(g)))
		switch {
		case !isUnproven || patienceEnd.IsZero():
		case e.isOfAlarms:
			return awaitsAlarm, patienceEnd
		default:
			return awaitsSuccess, patienceEnd
		}
	}
	return "", wake
}

// ownersReadyAt returns from when all new owners could serve; zero if there is none.
func ownersReadyAt(g *group.Group, handovers map[string]time.Time) (since time.Time) {
	for _, i := range newOwners(g, handovers) {
		since = compare.Later(since, compare.Later(handovers[i.ID], i.TrafficSince))
	}
	return since
}

// newOwners returns the new instances that own shards.
func newOwners(g *group.Group, handovers map[string]time.Time) instance.List {
	return g.Usable[own].Where(func(i *fsm.Instance) bool { return !handovers[i.ID].IsZero() })
}

// shardWait returns how long a request waits for the owner of its shard.
func shardWait(g *group.Group) time.Duration { return g.State.ShardWait(g.ShardTrial.Keyspace) }

// advanceOnShards adds the wait of [holdForShards] to the command, and says whether the rollout has stalled.
func advanceOnShards(g *group.Group, c fsm.AdvanceRollout) (fsm.AdvanceRollout, stall) {
	c.Waiting = g.ShardWait
	deadline := g.Rollout.ProgressAt.Add(g.BakeTime() + g.Spec.Update.DeadlineOrDefault())
	s := stallAfter(g, deadline, g.ShardWait)

	if s.reason != "" && g.ShardWait == IllAsWell {
		s.reason += "; to go on anyway: paceline group resume " + g.Spec.Name
		c.HandBack.IsLast = true
	}
	return c, s
}

// shardlessFirst changes a stop order so that the instances which have given up their shards stop before the owners.
// A superseded version stops earlier still, because the idle instance beside it is the one known to work.
func shardlessFirst(g *group.Group, order instance.Order) instance.Order {
	if g.ShardTrial == nil {
		return order
	}

	handovers := g.ShardTrial.Handovers()
	servesShards := func(i *fsm.Instance) bool { return i.GetsTraffic() && !handovers[i.ID].IsZero() }
	return func(a, b *fsm.Instance) int {
		return cmp.Or(
			compare.FalseFirst(g.IsProtected(a), g.IsProtected(b)),
			cmp.Compare(instance.Readiness(a), instance.Readiness(b)),
			compare.FalseFirst(a.Release() == g.Previous, b.Release() == g.Previous),
			compare.FalseFirst(servesShards(a), servesShards(b)),
			order(a, b),
		)
	}
}
