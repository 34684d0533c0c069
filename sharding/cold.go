package sharding

import (
	"cmp"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/ownership"
)

// This file moves the shards of cold instances, which fail their traffic check while another passes. Package ownership
// decides who is cold, and for how long. See ADR 122.
const (
	// maxRescues bounds the doubling of an owner's time to load, and rescuesLast is how long a shard that stays remembers them.
	maxRescues  = 3
	rescuesLast = time.Hour
)

// hasPassedTrial reports whether an owner began to pass its traffic check with its only shard. An epoch in the future, as
// after a restore, does not show when a shard came, so then any instance with a traffic check may have had a trial.
func (p *planner) hasPassedTrial(st ownership.Standing) bool {
	if len(st.Shards) != 1 || st.TrafficSince.IsZero() {
		return false
	}

	got := p.gotAt(st.Shards[0])
	return got.After(p.now) || (st.TrafficFailedAt.Before(got) && st.TrafficSince.After(got))
}

// rescueFromCold frees the unpinned shards of the owners that may keep only pinned ones. The return of a trial shard
// does not count as a rescue.
func (p *planner) rescueFromCold() {
	p.isRescued = map[int]bool{}
	for _, st := range p.standings.Standings {
		if st.Role != ownership.KeepsPinned {
			continue
		}

		for _, n := range st.Shards {
			if p.heading[n] == st.ID && !p.pinned[n] {
				p.heading[n] = ""
				p.isRescued[n] = !st.HasTrialShard
			}
		}
	}
}

// rescues returns [fsm.Shard.Rescues] after this plan.
func (p *planner) rescues(n int) int {
	shard := p.shards[n]
	count := shard.Rescues
	if shard.Next == "" && p.now.Sub(p.gotAt(n)) > rescuesLast {
		count = 0
	}
	if shard.Next == "" && p.isRescued[n] {
		count++
	}
	return min(count, maxRescues)
}

// tryCold gives one shard to each cold instance that has none, if its trial is due.
func (p *planner) tryCold() {
	for _, o := range p.owners {
		st := p.standings.Of(o.id)
		if st.Role != ownership.AwaitsTrialShard || o.isOutgoing {
			continue
		}

		if n := p.onItsWayToTrial(st.Instance); n >= 0 {
			p.heading[n] = o.id
			continue
		}
		if !p.hasReached(p.standings.TrialStart(st.Instance, p.now)) {
			continue
		}
		if n := p.spareShard(); n >= 0 {
			p.heading[n] = o.id
		}
	}
}

// onItsWayToTrial returns the shard that is being released for an instance's trial, or -1.
func (p *planner) onItsWayToTrial(i *fsm.Instance) int {
	for n, shard := range p.shards {
		asked := time.UnixMilli(shard.Asked)
		if shard.Next == i.ID && !p.pinned[n] && !p.standings.TrialStart(i, asked).After(asked.Add(time.Second)) { // the log's clock is not the leader's
			return n
		}
	}
	return -1
}

// spareShard returns a shard for a trial, or -1. It comes from an outgoing owner, or else from the one with the most. An
// owner that stays keeps its only shard, so a leader keeps the lead although its standbys fail their checks.
func (p *planner) spareShard() int {
	has := map[string]int{}
	for _, id := range p.heading {
		has[id]++
	}
	donors := slices.DeleteFunc(slices.Clone(p.owners), func(o owner) bool { return !o.fit || (has[o.id] < 2 && !o.isOutgoing) })
	slices.SortStableFunc(donors, func(a, b owner) int { return cmp.Or(stayingFirst(b, a), cmp.Compare(has[b.id], has[a.id])) })

	for _, donor := range donors {
		for _, n := range p.lightestFirst(p.standings.Of(donor.id).Shards) {
			if p.heading[n] == donor.id && !p.pinned[n] && !p.k.IsReshardSource(n) {
				return n
			}
		}
	}
	return -1
}

// lightestFirst orders shards by their requests, if those are known. A trial delays the requests of its shard.
func (p *planner) lightestFirst(shards []int) []int {
	if p.demand == nil {
		return shards
	}
	return slices.SortedStableFunc(slices.Values(shards), func(a, b int) int { return cmp.Compare(p.demand.rates[a], p.demand.rates[b]) })
}

// gotAt returns when a shard got its owner. Epochs are log times.
func (p *planner) gotAt(n int) time.Time { return time.UnixMilli(int64(p.shards[n].Epoch)) }
