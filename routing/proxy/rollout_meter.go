package proxy

import (
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/internal/measure"
	"github.com/pacelinehq/paceline/routing/internal/retry"
	"github.com/pacelinehq/paceline/scaling/canary"
	"github.com/pacelinehq/paceline/sharding/ownership/shardtrial"
)

const (
	// maxLostConnections bounds those that wait for confirmLostConnections. Further ones are not counted.
	maxLostConnections = 1000
	// minAbandoned is how long a client must have waited before its leaving counts as a slow response.
	minAbandoned = time.Second
)

// meter counts the attempts at the two versions of a [fsm.Comparison]. It lives as long as that.
type meter struct {
	mu     sync.Mutex
	counts *canary.Meter
	lost   []lostConnection  // the oldest first
	trial  *shardtrial.Meter // nil unless the group routes by shard
	alarms *shardtrial.Meter // nil unless it has durable keys
	// questions is nil unless the old version handles them. Otherwise no asker loses anything by the new one.
	questions *shardtrial.Meter
}

// lostConnection is an attempt at the new version that failed as it would in a crash of the instance or its node.
type lostConnection struct {
	at      *instance
	attempt canary.Attempt
}

// comparedVersions is a comparison as one target has it. It is immutable; nil counts nothing.
type comparedVersions struct {
	*meter
	members   map[*instance]member // those of either version that serve, ejected ones included
	owners    map[*instance]bool   // whether each runs the new version; nil unless the group routes by shard
	isOnTrial bool                 // the rollout of such a group is under way
	startedAt time.Time            // of that rollout
	hasBoth   bool
	enrolled  uint64 // see enrollmentSeed
}

// member is an instance whose attempts are counted.
type member struct {
	isNew  bool
	node   int
	warmAt time.Duration
}

// Readings returns what this proxy has measured of each group that has a [fsm.Comparison].
func (p *Proxy) Readings() map[string]*canary.Reading {
	now := p.clock.Now()
	readings := map[string]*canary.Reading{}
	for group, t := range p.plans.targets() {
		c := t.compared
		if c == nil {
			continue
		}

		c.mu.Lock()
		r := c.counts.Read(now)
		r.Shards, r.Alarms = c.readTrial(now)
		r.Questions = c.readQuestions(now)
		c.mu.Unlock()

		for i, m := range c.members {
			r.AddInFlight(m.isNew, i.clientsInFlight())
		}
		readings[group] = r
	}
	return readings
}

// compareVersions returns the comparison of a new target, with the meter of the last one if it is still the same.
func (p *planner) compareVersions(s *fsm.State, n *plan, t, before *target) *comparedVersions {
	comparison := t.stamp.comparison
	if comparison.IsZero() {
		return nil
	}

	c := &comparedVersions{members: map[*instance]member{}, enrolled: enrollmentSeed(s.LastRollout(t.group))}
	isFirst := before == nil || before.stamp.comparison != comparison
	if isFirst {
		c.meter = &meter{counts: canary.NewMeter(comparison)}
	} else {
		c.meter = before.compared.meter
	}
	c.mu.Lock()
	defer c.mu.Unlock()

	nodes := slices.Sorted(maps.Keys(n.nodes))
	c.counts.NameNodes(p.clock.Now(), nodes)
	warmUp := max(canary.WarmUp, t.spec.Balancer.SlowStart.Std())
	serving := map[fsm.Release]int{}
	for _, i := range s.InstancesOf(t.group) {
		u, release := t.all[i.ID], i.Release()
		if u == nil || u.Draining || u.since == 0 || (release != comparison.New && release != comparison.Old) {
			continue
		}

		node, _ := slices.BinarySearch(nodes, u.Node)
		healthyAt := max(u.since, 0) // one that was there before this proxy may have started just before it
		c.members[u.instance] = member{isNew: release == comparison.New, node: node, warmAt: healthyAt + warmUp}
		if u.pool == t.split.Main() || t.split.IsJudged() { // the idle side of a blue/green rollout does not serve
			serving[release]++
		}
		if isFirst && release == comparison.Old {
			c.remember(&u.stats)
		}
	}

	c.joinTrial(s, t, before, p.clock.Now())
	if c.trial != nil && (before == nil || p.hasPredecessors() || p.hasLostNode(n)) {
		c.trial.Miss()
	}
	c.hasBoth = len(serving) == 2
	c.counts.Reroute(p.clock.Now(), serving[comparison.New], serving[comparison.Old])
	return c
}

// remember gives the meter the past of an old instance. m.mu is held.
func (m *meter) remember(stats *counters) {
	latencies := map[time.Duration]uint64{}
	for bucket, n := range stats.latency.Counts() {
		if n > 0 {
			latencies[measure.UpperBound(bucket)] = n
		}
	}

	total := stats.total()
	m.counts.RememberOld(fsm.Measurement{Requests: total.Requests, Errors: total.Errors, ClientErrors: stats.codes[4].Load()}, latencies)
}

// describe returns the attempt at k.up without its status, and whether it is counted.
func (c *comparedVersions) describe(k *picker, began, ended time.Duration) (a canary.Attempt, isCounted bool) {
	m, isMember := c.members[k.up.instance]
	if !isMember || k.session.hasJustMoved() {
		return a, false
	}

	a = canary.Attempt{IsNew: m.isNew, IsCold: began < m.warmAt, Began: began, Ended: ended, Node: m.node}
	a.Affinity, a.Session = c.affinityOf(k)
	return a, true
}

// record counts the attempt at k.up. The old version's lost connections count at once: a request that hangs until its
// draining instance stops would have been a timeout at a new one.
func (c *comparedVersions) record(k *picker, o retry.Outcome, status int, took time.Duration) {
	now := k.now()
	a, isCounted := c.describe(k, now-took, now)
	if !isCounted || o == retry.Unsendable || o == retry.Starved || (o == retry.ClientGone && took < minAbandoned) {
		return
	}

	a.Status = status
	if o == retry.ClientGone {
		a.Status = http.StatusOK // no error, and at least this slow
	}
	if a.Status == 0 && k.up.ejection.IsNodeDead() {
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if a.IsNew && a.Status == 0 && o != retry.TimedOut && o != retry.TryTimedOut && o != retry.Invalid {
		c.hold(k.up.instance, a)
		return
	}
	c.counts.Record(a)
}

// hold leaves a failed attempt to confirmLostConnections. m.mu is held.
func (m *meter) hold(at *instance, a canary.Attempt) {
	if len(m.lost) < maxLostConnections {
		m.lost = append(m.lost, lostConnection{at, a})
	}
}

// recordBrokenBody turns the attempt at k.up, which was counted as a success, into an error.
func (c *comparedVersions) recordBrokenBody(k *picker, began time.Duration) {
	if c == nil {
		return
	}
	a, isCounted := c.describe(k, began, k.now())
	if !isCounted {
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if a.IsNew {
		a.Status = http.StatusOK
		c.hold(k.up.instance, a)
		return
	}
	c.counts.RecordBrokenBody(a)
}

// recordFailedCall corrects the gRPC call at k.up, which was counted as a success. A new instance that has begun to
// drain meanwhile ends its streams on purpose. An old one is not excused, for the reason that record gives.
func (c *comparedVersions) recordFailedCall(k *picker, began time.Duration, isServerError bool) {
	if c == nil {
		return
	}
	a, isCounted := c.describe(k, began, k.now())
	if !isCounted || (a.IsNew && !k.stillServes()) {
		return
	}

	if isServerError {
		k.countInTrial(began, (*shardtrial.Meter).FailAfterAll)
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if isServerError {
		c.counts.RecordBrokenBody(a)
	} else {
		c.counts.RecordRefusal(a)
	}
}

// recordUnserved counts a request that has waited for an instance in vain.
func (c *comparedVersions) recordUnserved(k *picker) {
	if c == nil {
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.counts.RecordUnserved(k.now())
}

// confirmLostConnections counts those from before a time whose instance still serves. So a single crash, or the
// death of a node, is no evidence against a version.
func (c *comparedVersions) confirmLostConnections(before time.Duration) {
	if c == nil {
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.lost = slices.DeleteFunc(c.lost, func(l lostConnection) bool {
		if l.attempt.Ended > before {
			return false
		}

		_, serves := c.members[l.at]
		switch {
		case !serves || l.at.ejection.IsNodeDead():
		case l.attempt.Status == 0:
			c.counts.Record(l.attempt)
		default:
			c.counts.RecordBrokenBody(l.attempt)
		}
		return true
	})
}
