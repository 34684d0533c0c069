// Package ownership decides which instances may own a keyspace's shards, and says why the others may not. It is pure.
// The shard planner, rollouts and the status all call [Decide]; which shard goes where is left to package sharding.
package ownership

import (
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/ownership/shardtrial"
)

// Facts are the input of [Decide]. Only the leader's shard planner knows Since and Verdicts; other callers omit them.
type Facts struct {
	State    *fsm.State
	Keyspace *fsm.Keyspace
	Now      time.Time

	// Since is when the leader's term began. Time without a leader does not count against an owner.
	Since time.Time
	// Verdicts has the results of the leader's checks of owners that do not respond, by instance ID.
	Verdicts map[string]Verdict
}

// Verdict is what the leader knows about an owner that does not respond.
type Verdict int

// The verdicts.
const (
	NotHung Verdict = iota
	BeingChecked
	Hung
)

// waivable lists the reasons that are waived if they would leave no instance to accept shards. Each is tried on the
// result of those before it, so the last one is the first to be waived.
var waivable = []Reason{Rollout, Cold, RecentOutage, Slow}

// Decide returns the standing of each instance of the group that owns a keyspace.
func Decide(f Facts) *Decision {
	d := newDecider(f)
	d.Standings = d.judgeAll()

	for _, reason := range waivable {
		d.enforces[reason] = true
		if stricter := d.judgeAll(); len(accepting(stricter)) > 0 {
			d.Standings = stricter
		} else {
			d.enforces[reason] = false
		}
	}

	d.Wake = d.nextChange()
	return &d.Decision
}

// judge returns an instance's role and its reason. The cases are the priorities, the highest first.
func (d *decider) judge(m Member) Standing {
	switch {
	// An owner that cannot respond cannot release its shards, so nobody waits for that.
	case d.isUnreachable(m):
		return Standing{Role: Revoked, Reason: Unreachable}
	case d.Verdicts[m.ID] == Hung:
		return Standing{Role: Revoked, Reason: Hangs}
	case d.Verdicts[m.ID] == BeingChecked: // once asked to release, it may be saving, and no longer counts as hung
		return Standing{Role: Undecided, Reason: MayHang}

	// These instances are to have no shards.
	case m.State != fsm.Running:
		return Standing{Role: Yields, Reason: NotRunning}
	case !d.isInService[m.ID]:
		return Standing{Role: Yields, Reason: OutOfService}
	case d.losesStorage(m):
		return Standing{Role: Yields, Reason: NodeStopping}
	case m.Health != fsm.Healthy && len(m.Shards) == 0:
		return Standing{Role: Yields, Reason: Unhealthy}
	case d.enforces[Rollout] && d.rolloutRoles[m.ID] == shardtrial.Yields:
		return Standing{Role: Yields, Reason: Rollout}

	// The requests of a cold owner only wait, so it keeps its shards for a limited time.
	case d.isCold(m) && d.hasHadTimeToLoad(m):
		return Standing{Role: KeepsPinned, Reason: Cold}

	// These instances keep their shards, because the cause may pass, and get no others at all.
	case m.Health != fsm.Healthy:
		return Standing{Role: Keeps, Reason: Unhealthy}

	// A cold instance may need a shard to pass, so it gets one in spite of the reasons below.
	case d.isCold(m):
		return Standing{Role: coldRole(m), Reason: Cold}
	case d.enforces[Rollout] && d.rolloutRoles[m.ID] == shardtrial.Keeps:
		return Standing{Role: Keeps, Reason: Rollout}
	case d.enforces[RecentOutage] && !m.HoldEnd.IsZero() && d.hasStandIn(m):
		return Standing{Role: Keeps, Reason: RecentOutage, Until: m.HoldEnd}
	case d.enforces[Slow] && !m.AvoidanceEnd.IsZero() && d.hasFasterPeer(m):
		return Standing{Role: Keeps, Reason: Slow, Until: m.AvoidanceEnd}
	}
	return Standing{Role: Accepts}
}

// decider makes one decision. While it tries a waivable reason, Standings has the result without that reason.
type decider struct {
	Facts
	Decision

	members     []Member
	isInService map[string]bool
	enforces    map[Reason]bool
	// comparesVersions is set while a rollout tries a version on real keys (ADR 123), and rolloutRoles has its demands.
	comparesVersions bool
	rolloutRoles     map[string]shardtrial.Role
}

func newDecider(f Facts) *decider {
	s, k := f.State, f.Keyspace
	d := &decider{Facts: f, isInService: map[string]bool{}, enforces: map[Reason]bool{}}
	d.Decision = Decision{index: map[string]int{}, shards: s.ShardsOf(k.Name), shardWait: s.ShardWait(k)}

	for id := range s.ShardCandidates(k.Owners) {
		d.isInService[id] = true
	}

	trial := shardtrial.Of(s, k.Owners)
	d.comparesVersions = trial != nil
	if trial != nil && trial.Keyspace.Name == k.Name {
		d.rolloutRoles = trial.Roles(f.Now)
	}

	d.findMembers()
	return d
}

// findMembers collects the facts about each instance of the group that has not ended.
func (d *decider) findMembers() {
	owned := map[string][]int{}
	for n, shard := range d.shards {
		owned[shard.Owner] = append(owned[shard.Owner], n)
	}

	avoidances := d.State.Avoidances(d.Keyspace.Owners)
	for id, i := range d.State.InstancesOf(d.Keyspace.Owners) {
		if i.State.Terminal() {
			continue
		}

		m := Member{Instance: i, Shards: owned[id]}
		m.HoldEnd = d.holdEnd(m)
		m.LoadEnd = d.loadEnd(m)
		m.HasTrialShard = d.hasTrialShard(m)
		if d.Now.Before(avoidances[id]) {
			m.AvoidanceEnd = avoidances[id]
		}
		d.index[id] = len(d.members)
		d.members = append(d.members, m)
	}
}

// hasFasterPeer reports whether another instance can take the shards that would go to a slow one. A rollout that compares
// two versions needs an owner of each.
func (d *decider) hasFasterPeer(m Member) bool {
	return slices.ContainsFunc(accepting(d.Standings), func(o Member) bool {
		return o.AvoidanceEnd.IsZero() && (!d.comparesVersions || o.Release() == m.Release())
	})
}

func (d *decider) judgeAll() []Standing {
	standings := make([]Standing, len(d.members))
	for n, m := range d.members {
		standings[n] = d.judge(m)
		standings[n].Member = m
		standings[n].Until = d.endOf(standings[n])
	}
	return standings
}

// nextChange returns the first time at which a standing may change by itself, or zero.
func (d *decider) nextChange() (first time.Time) {
	for _, st := range d.Standings {
		at := st.Until
		if st.Role == Accepts { // after its hold, it can stand in for others that are still on hold
			at = st.HoldEnd
		}
		if !at.IsZero() && (first.IsZero() || at.Before(first)) {
			first = at
		}
	}
	return first
}
