package ownership

import (
	"slices"
	"time"
)

// An owner of durable keys has no storage without its node's agent. So it loses its shards when the leader cannot reach
// that agent, and is on hold for a while afterwards: it gets no shards. See ADR 128.
const (
	// firstHold is the hold after one outage. It doubles with each repetition, at most maxDoublings times.
	firstHold    = 30 * time.Second
	maxDoublings = 3
)

// isUnreachable reports whether an owner of durable keys has an outage. Other keyspaces ignore outages, because nothing
// fences their writes.
func (d *decider) isUnreachable(m Member) bool {
	return d.Keyspace.IsDurable() && m.Outage.IsOngoing()
}

// losesStorage reports whether the agent that serves an instance's durable keys is about to stop.
func (d *decider) losesStorage(m Member) bool {
	n, exists := d.State.Nodes.Get(m.Node)
	return d.Keyspace.IsDurable() && exists && n.Stopping
}

// holdEnd returns [Member.HoldEnd].
func (d *decider) holdEnd(m Member) time.Time {
	if !d.Keyspace.IsDurable() || m.Outage == nil || m.Outage.IsOngoing() {
		return time.Time{}
	}

	end := m.Outage.EndedAt.Add(firstHold << min(m.Outage.Count-1, maxDoublings))
	if !d.Now.Before(end) {
		return time.Time{}
	}
	return end
}

// hasStandIn reports whether another instance can take the shards that would go to one that is on hold. A rollout that
// compares two versions needs an owner of each.
func (d *decider) hasStandIn(m Member) bool {
	standIns := slices.DeleteFunc(accepting(d.Standings), func(o Member) bool { return !o.HoldEnd.IsZero() })

	// If all are on hold, the shards stay with the instances that have them.
	if len(standIns) == 0 && len(m.Shards) == 0 {
		standIns = slices.DeleteFunc(accepting(d.Standings), func(o Member) bool { return len(o.Shards) == 0 })
	}
	return slices.ContainsFunc(standIns, func(o Member) bool { return !d.comparesVersions || o.Release() == m.Release() })
}
