package rollout

import (
	"cmp"
	"fmt"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/canary"
	"github.com/pacelinehq/paceline/scaling/internal/compare"
	"github.com/pacelinehq/paceline/scaling/internal/group"
	"github.com/pacelinehq/paceline/scaling/internal/instance"
	"github.com/pacelinehq/paceline/sharding/ownership"
	"github.com/pacelinehq/paceline/sharding/ownership/shardrelease"
	"github.com/pacelinehq/paceline/sharding/ownership/shardtrial"
)

// A key has one owner, so two versions never serve it at the same time. If the new version fails most of its keys, it
// hands them back, and the old version's responses decide between a bad version and an outage (ADR 123).

const (
	// maxRevoked bounds a command.
	maxRevoked = 4096
	// rescueLead is how long before the end of an owner's time to load its version is judged. At the end, the shard
	// planner moves its shards, and the evidence is gone.
	rescueLead = time.Second
)

// judgeOnShards returns the verdict on a version that is on trial, or the comparison's next command. harm is the
// verdict of the traffic that both versions had at the same time, for different keys.
func judgeOnShards(g *group.Group, harm verdict) (verdict, group.Progress) {
	if !isOnTrial(g) || (harm.reason != "" && harm.figures == nil) { // a verdict on its memory needs no comparison
		return harm, group.Progress{}
	}
	if g.Rollout.IsHandedBack() {
		return compareHandedBack(g, harm)
	}

	for _, e := range evidenceOf(g) {
		if from := handBackFrom(g, e); from != "" {
			c := command(g, g.Rollout.RolloutProgress)
			c.HandBack.Since, c.HandBack.From = g.Now.UTC(), from
			return verdict{}, group.Progress{Command: c}
		}
	}

	if hasHandledOwedAlarm(g) {
		c := command(g, g.Rollout.RolloutProgress)
		c.HandBack.AwaitsAlarm = false
		return verdict{}, group.Progress{Command: c}
	}

	owed, owedWake := owedAlarmVerdict(g)
	reason, wake := trafficCheckVerdict(g)
	return cmp.Or(harm, owed, verdict{reason: reason}), group.Progress{Wake: compare.Sooner(wake, owedWake)}
}

// isWaived reports whether a user has resumed a rollout that had stalled because both versions failed.
func isWaived(g *group.Group) bool {
	return g.Rollout.HandBack.IsLast && !g.RolloutIs(fsm.RolloutStalled)
}

// bothFail reports whether both versions fail most of their keys, as in an outage of their database.
func bothFail(g *group.Group) bool {
	for _, e := range evidenceOf(g) {
		if g.Rollout.IsHandedBack() && e.ReturnedFail {
			return true
		}
		if !g.Rollout.IsHandedBack() && e.failsItsKeys(g) && e.OldFails {
			return true
		}
	}
	return false
}

// handBackFrom returns the oldest instance that has to return its shards, or "" if no hand-back is due. The newest failing
// one always has to, and so do as many as old instances wait beside them.
func handBackFrom(g *group.Group, e evidence) string {
	isEvident := e.IsLasting || g.Rollout.HandBack.Count > 0 || (g.Finding.Harm == canary.HarmProven && !e.isOfAlarms)
	if !e.failsItsKeys(g) || !isEvident || e.HasRecovered || e.OldFails || g.Usable[old].Serving() == 0 {
		return ""
	}

	serving := g.Usable[own].Where(instance.Serves)
	waiting := min(g.Usable[old].Serving()+len(serving)-g.Spec.Desired, len(serving))
	from := e.Failing
	for _, i := range serving.Last(max(waiting, 0)) {
		from = min(from, i.ID)
	}
	return from
}

// compareHandedBack judges the version by the old version's responses for the keys that it got back. Without a verdict,
// the new version gets the shards again.
func compareHandedBack(g *group.Group, harm verdict) (verdict, group.Progress) {
	if plans := revocations(g); len(plans) > 0 {
		k := g.ShardTrial.Keyspace
		return verdict{}, group.Progress{Command: fsm.PlanShards{Term: g.Term, Keyspace: k.Name, Generation: k.Generation, Plans: plans}}
	}

	e, handBack := decisiveEvidence(g), g.Rollout.HandBack
	isServed := e.isServedByOld()
	hasFailed := e.Failing != "" && !e.HasRecovered
	isProven := e.Result == shardtrial.ServedAtOnce || handBack.Count > 0 // an outage hardly ends during two hand-backs in a row
	outageEnd := g.IfAhead(g.Outages[g.Spec.Name].Until)
	patienceEnd := g.IfAhead(handBack.Since.Add(g.ShardTrial.Keyspace.ReleaseTimeout.Std() + e.patience(g)))

	retry := command(g, g.Rollout.RolloutProgress)
	retry.Excuse, retry.HandBack.Count, retry.HandBack.AwaitsAlarm = true, 0, false
	switch {
	case isServed && harm.reason != "" && !e.IsSlowToReturn && !e.isOfAlarms:
		return harm, group.Progress{}
	case isServed && hasFailed && !outageEnd.IsZero(): // the new owner's node or links may be the cause
		return verdict{}, group.Progress{Wake: outageEnd}
	case isServed && hasFailed && isProven:
		return e.verdict(g), group.Progress{}
	case isServed && hasFailed:
		retry.HandBack.Count = handBack.Count + 1
		retry.HandBack.AwaitsAlarm = e.isOfAlarms && !e.IsOneKey
	case e.Result == shardtrial.FailedToo && e.IsOneKey && e.isOfAlarms:
		retry.HandBack.IgnoresOneAlarm = true
	case e.Result == shardtrial.FailedToo && e.IsOneKey:
		retry.HandBack.IgnoresOneKey = true
	case (e.ReturnedFail || e.Result == shardtrial.Untried) && !patienceEnd.IsZero():
		return verdict{}, group.Progress{Wake: patienceEnd}
	}
	return verdict{}, group.Progress{Command: retry}
}

// revocations returns the plans that take shards from the new version without a release, which a broken version may
// never send. That loses nothing where no request was acknowledged since the shard's handover.
func revocations(g *group.Group) (plans []fsm.ShardPlan) {
	unservedSince, unservedUntil := g.Finding.Shards.UnservedSince, g.Finding.Shards.UnservedUntil
	if unservedSince.IsZero() || shardrelease.IsRaised(g.ShardTrial.Keyspace) { // its owners must not be cut short
		return nil
	}
	for _, n := range g.State.Nodes.All() {
		if n.State == fsm.NodeStateDown { // its proxy was not asked
			unservedSince = compare.Later(unservedSince, n.Since)
		}
	}

	for n, shard := range g.ShardTrial.Shards {
		owner, exists := g.State.Instances.Get(shard.Owner)
		givenAt := time.UnixMilli(int64(shard.Epoch))
		isUnused := exists && !g.IsOutdated(owner) && givenAt.After(unservedSince) && givenAt.Before(g.Rollout.HandBack.Since.Truncate(time.Millisecond))
		isSealed := !time.UnixMilli(shard.Asked).After(unservedUntil)
		canMove := g.State.OwnsShards(g.Spec.Name, shard.Next) && !g.ShardTrial.Keyspace.IsReshardSource(n)
		if isUnused && isSealed && canMove && len(plans) < maxRevoked {
			plans = append(plans, fsm.ShardPlan{Shard: n, Epoch: shard.Epoch, To: shard.Next, Revoke: true, Asked: shard.Asked})
		}
	}
	return plans
}

// trafficCheckVerdict says that the version fails its traffic check while the old one passes its own, or returns "". Such
// a version gets no requests, so the proxies cannot judge it. It has the shard wait once it owns shards, and otherwise
// the rollout's deadline, because a slow warm-up looks the same.
func trafficCheckVerdict(g *group.Group) (reason string, wake time.Time) {
	passes := (*fsm.Instance).GetsTraffic
	isExcused := g.State.Maintenances.Has(g.Spec.Name) || g.Now.Before(g.Outages[g.Spec.Name].Until)
	if isExcused || !g.Usable[old].Any(passes) {
		return "", wake
	}

	// An instance that has never passed gets a shard only for short tries, so it does not count as an owner.
	judged := newOwners(g, g.ShardTrial.Handovers()).Where(func(i *fsm.Instance) bool { return i.Serves() && !i.TrafficSince.IsZero() })
	areOwners, limit := len(judged) > 0, shardWait(g)
	if !areOwners {
		judged = g.Usable[own].Where(instance.Serves)
		limit = max(g.Spec.Update.DeadlineOrDefault(), ownership.WarmUp+shardWait(g))
	}
	if len(judged) == 0 || judged.Any(passes) {
		return "", wake
	}

	since := g.Rollout.JudgedFrom
	for _, i := range judged {
		since = compare.Later(since, compare.Later(group.ServingSince(i), i.TrafficFailedAt))
	}
	due := since.Add(limit)
	if areOwners {
		due = compare.Later(due, loadEnd(g, judged)).Add(-rescueLead)
	}

	if g.Now.Before(due) {
		return "", due
	}
	return fmt.Sprintf("the new version has failed its traffic check for %s, while %s passes its own", limit, g.Rollout.FromName()), wake
}

// loadEnd returns when the last of some owners has had its time to load its shards.
func loadEnd(g *group.Group, owners instance.List) (end time.Time) {
	standings := ownership.Decide(ownership.Facts{State: g.State, Keyspace: g.ShardTrial.Keyspace, Now: g.Now})
	for _, i := range owners {
		end = compare.Later(end, standings.Of(i.ID).LoadEnd)
	}
	return end
}
