package sharding

import (
	"cmp"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/ownership"
)

// Plan returns which shards of a keyspace are to have another owner, and when to plan again if nothing happens until
// then (zero for never). It moves no more shards than it must. since is when this leader began: owners could not release
// anything while there was none.
//
// Plan has only the state, so it finds no owner hung, and treats the placement "load" as "balanced". A [Coordinator] makes
// the same plan with its checks of owners and the proxies' request rates.
func Plan(s *fsm.State, k *fsm.Keyspace, now, since time.Time) (plans []fsm.ShardPlan, wake time.Time) {
	p := planner{s: s, k: k, now: now, since: since}
	return p.plan()
}

// planner makes one plan for a keyspace with owners.
type planner struct {
	s          *fsm.State
	k          *fsm.Keyspace
	now, since time.Time
	verdicts   map[string]ownership.Verdict // on owners that do not respond
	demand     *demand                      // nil unless requests decide the placement
	// newest, if set, also has the plans that this pass has made for other keyspaces. It only breaks ties.
	newest *fsm.State

	standings *ownership.Decision
	shards    []fsm.Shard
	owners    []owner
	// heading is who has each shard, or is about to get it; "" if the shard needs an owner. Pinned shards stay there.
	heading []string
	pinned  []bool
	// isRescued has the shards that begin to leave an owner because it cannot serve.
	isRescued map[int]bool
	wake      time.Time
}

// plan asks who may own shards, and then decides where each shard is heading, where it should be, and which step brings it there.
func (p *planner) plan() (plans []fsm.ShardPlan, wake time.Time) {
	p.standings = ownership.Decide(ownership.Facts{State: p.s, Keyspace: p.k, Now: p.now, Since: p.since, Verdicts: p.verdicts})
	if !p.standings.AnyAccepts() {
		return nil, wake
	}

	p.wake = p.standings.Wake
	p.shards = p.s.ShardsOf(p.k.Name)
	p.findOwners()
	p.findHeadings()
	p.rescueFromCold()
	p.tryCold()

	for n, to := range p.place() {
		if step, isNeeded := p.step(n, to); isNeeded {
			plans = append(plans, step)
		}
	}
	return plans, p.wake
}

// findHeadings sets heading and pinned. A move goes on only if the next owner may still get the shard.
func (p *planner) findHeadings() {
	p.heading, p.pinned = make([]string, len(p.shards)), make([]bool, len(p.shards))
	for n, shard := range p.shards {
		current, next := p.standings.Of(shard.Owner).Role, p.standings.Of(shard.Next).Role
		p.pinned[n] = followsPin(shard, p.owners)
		switch {
		case p.pinned[n]:
			p.heading[n] = shard.Pin
		case next == ownership.Accepts || next == ownership.Loads:
			p.heading[n] = shard.Next
		case current != ownership.Gone && current != ownership.Revoked:
			p.heading[n] = shard.Owner
		}
	}
}

// place returns the instance that each shard should have.
func (p *planner) place() []string {
	if p.k.Placement == fsm.Ring {
		return ring(p.k, p.heading, p.pinned, p.owners)
	}

	to := p.divide(p.owners)
	if slices.Equal(to, p.heading) {
		return to
	}
	return p.divide(withOtherShards(cmp.Or(p.newest, p.s), p.k, p.owners)) // only now, because it reads all keyspaces of the group
}

// divide gives the owners equal parts of the requests, or else of the shards.
func (p *planner) divide(owners []owner) []string {
	spare := surplus(p.s, p.k, owners)
	if p.demand != nil {
		return byLoad(p.shards, p.heading, p.pinned, owners, spare, *p.demand, p.isSettled())
	}
	return even(p.heading, p.pinned, owners, spare)
}

// step returns the plan that brings a shard closer to an instance, if one is needed now.
func (p *planner) step(n int, to string) (step fsm.ShardPlan, isNeeded bool) {
	shard := p.shards[n]
	step = fsm.ShardPlan{Shard: n, Epoch: shard.Epoch, To: to, Rescues: p.rescues(n)}
	current := p.standings.Of(shard.Owner)
	switch hasOwner := current.Role != ownership.Gone; {
	case p.k.IsReshardSource(n): // it gets no other owner
		return step, false
	case p.k.Frozen && hasOwner:
		step.To = shard.Owner
		return step, shard.Next != ""
	case current.Role == ownership.Undecided:
		return step, false
	case current.Role == ownership.Revoked:
		step.Revoke, step.OwnerRevision = true, current.Revision // it may recover, or get its stop signal, before this applies
		return step, true
	case hasOwner && to != shard.Owner && shard.Next == to:
		asked := latest(time.UnixMilli(shard.Asked), p.since)
		return step, p.hasReached(asked.Add(p.k.ReleaseTimeout.Std()))
	}
	return step, to != shard.Owner || shard.Next != ""
}

// hasReached reports whether a time has come. If not, the keyspace is planned again then.
func (p *planner) hasReached(t time.Time) bool {
	if !p.now.Before(t) {
		return true
	}

	if p.wake.IsZero() || t.Before(p.wake) {
		p.wake = t
	}
	return false
}

func latest(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }

// SwitchTime returns when a keyspace with owners that is being resharded may get its new layout. since is as for [Plan].
func SwitchTime(s *fsm.State, k *fsm.Keyspace, since time.Time) time.Time {
	if s.IsReleased(k) {
		return k.Reshard.StartedAt
	}
	return latest(k.Reshard.StartedAt, since).Add(k.ReleaseTimeout.Std())
}
