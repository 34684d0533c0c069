package proxy

import (
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/internal/retry"
	"github.com/pacelinehq/paceline/sharding/ownership/shardtrial"
)

// While a rollout of a group that routes by shard is under way, the proxy counts how each version serves its keys. It
// counts alarms apart, and through the watch too. The rules are in package shardtrial.

var errSuperseded = errors.New("the shard's owner responded after it had lost the shard")

// refusal is the first time that the present owner of a request's shard has refused it.
type refusal struct {
	tenure tenure
	at     time.Duration
}

// joinTrial notes the instances of both versions, whatever their health, and a hand-back. c.mu is held.
func (c *comparedVersions) joinTrial(s *fsm.State, t, before *target, now time.Duration) {
	if t.shards == nil {
		return
	}

	r := s.LastRollout(t.group)
	c.isOnTrial, c.startedAt = s.ActiveRollout(t.group) != nil, r.StartedAt
	c.openMeters(lastTry(t, before), t.isDurable(), now)
	c.openQuestions(s, r.From, now)

	c.owners = map[*instance]bool{}
	isNew := map[string]bool{}
	for id, i := range s.InstancesOf(t.group) {
		isNew[id] = i.Release() == r.To
		if u := t.all[id]; u != nil {
			c.owners[u.instance] = isNew[id]
		}
	}

	if r.IsHandedBack() {
		ofNew := slices.DeleteFunc(slices.Clone(t.shards.Shards), func(shard fsm.Shard) bool { return !isNew[shard.Owner] })
		c.trial.HandBack(now, r.HandBack.Since, ofNew)
		if c.alarms != nil {
			c.alarms.HandBack(now, r.HandBack.Since, ofNew)
		}
		if c.questions != nil {
			c.questions.HandBack(now, r.HandBack.Since, ofNew)
		}
	}
}

// hasLostNode reports whether a node of the last plan has left the cluster. Nobody can tell what its proxy has passed on.
func (p *planner) hasLostNode(next *plan) bool {
	last := p.current.Load()
	if last == nil {
		return false
	}

	for name := range last.nodes {
		if _, stays := next.nodes[name]; !stays {
			return true
		}
	}
	return false
}

// hasPredecessors reports whether a retiring proxy of this node may still serve requests.
func (e *env) hasPredecessors() bool {
	earlier := e.predecessors()
	return earlier.IsUnknown || earlier.Connections > 0
}

// lastTry returns the meter of the same version's previous try, or an empty one.
func lastTry(t, before *target) *meter {
	isNextTry := before != nil && before.stamp.comparison.New == t.stamp.comparison.New && before.stamp.comparison != t.stamp.comparison
	if !isNextTry {
		return &meter{}
	}
	return before.compared.meter
}

// openMeters creates the meters that a comparison lacks. m.mu is held.
func (m *meter) openMeters(last *meter, judgesAlarms bool, now time.Duration) {
	last.mu.Lock()
	defer last.mu.Unlock()

	if m.trial == nil {
		m.trial = last.trial.Renew(now)
	}
	if m.alarms == nil && judgesAlarms {
		m.alarms = shardtrial.NewAlarmMeter(now, last.alarms)
	}
}

// readTrial returns the counts of the clients' requests and of the alarms. Either may be nil. c.mu is held.
func (c *comparedVersions) readTrial(now time.Duration) (clients, alarms *shardtrial.Reading) {
	if c.isOnTrial {
		clients = c.trial.Read(now, c.atNewOwners((*instance).clientsInFlight))
	}
	if c.alarms != nil {
		alarms = c.alarms.Read(now, c.atNewOwners((*instance).alarmsInFlight))
	}
	return clients, alarms
}

// atNewOwners returns a count for each instance of the new version, by ID.
func (c *comparedVersions) atNewOwners(count func(*instance) int) map[string]int {
	counts := map[string]int{}
	for i, isNew := range c.owners {
		if isNew {
			counts[i.id] = count(i)
		}
	}
	return counts
}

// trialAttempt returns the attempt at k.up, and whether it is part of a trial.
func (k *picker) trialAttempt(began time.Duration) (a shardtrial.Attempt, isCounted bool) {
	c := k.t.compared
	if c == nil || c.owners == nil || !k.attempts.IsSharded {
		return a, false
	}

	a = shardtrial.Attempt{Instance: k.up.id, Epoch: k.shard.tenure.epoch, Key: xxh3.HashString(k.shard.key), Began: began, Ended: k.now()}
	if k.shard.key == "" { // the service has no keys, so each request stands for itself
		a.Key = xxh3.HashStringSeed("", uint64(began))
	}
	a.IsNew, isCounted = c.owners[k.up.instance]
	return a, isCounted
}

// countInTrial calls count with the trial's meter, if the attempt at k.up is part of one.
func (k *picker) countInTrial(began time.Duration, count func(*shardtrial.Meter, shardtrial.Attempt)) {
	c := k.t.compared
	if c == nil || !c.isOnTrial {
		return
	}
	a, isCounted := k.trialAttempt(began)
	if !isCounted {
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	count(c.trial, a)
}

// isSuperseded counts a response, unless it is a server error. It reports whether the client must not get it, because
// the owner may lose its shard without saving it.
func (x *exchange) isSuperseded(c *upConn) (isSuperseded bool) {
	if x.t.compared == nil || c.resp.Status >= http.StatusInternalServerError {
		return false
	}

	x.countInTrial(x.attemptAt, func(m *shardtrial.Meter, a shardtrial.Attempt) { isSuperseded = !m.Serve(a) })
	return isSuperseded && !x.t.isDurable() // whose owner has stored what it acknowledges
}

// settleTrial counts an attempt that was not served. A failure of the owner's node says nothing of its version.
func (k *picker) settleTrial(o retry.Outcome, status int, took time.Duration) {
	if k.t.compared == nil || k.isOwnersNodeFailing() {
		return
	}

	began := k.now() - took
	switch {
	case o == retry.RefusedByOwner, o == retry.RefusedBodyLost, o == retry.Refused:
		if k.shard.refusal.tenure != k.shard.tenure {
			k.shard.refusal = refusal{k.shard.tenure, began}
		}
		k.countInTrial(began, (*shardtrial.Meter).Ask)
		if o == retry.RefusedBodyLost {
			k.giveUpOnOwner()
		}
	case o == retry.ClientGone && took >= minAbandoned:
		k.countInTrial(began, func(m *shardtrial.Meter, a shardtrial.Attempt) { m.GiveUp(a, k.t.spec.Timeouts.Request.Std()) })
	case o == retry.ClientGone, o == retry.Unsendable, o == retry.Starved, o == retry.Unreachable, o == retry.Superseded:
	case status == 0, status >= http.StatusInternalServerError: // stale too: a handler that aborts looks the same
		k.countInTrial(began, (*shardtrial.Meter).Fail)
	}
}

func (k *picker) isOwnersNodeFailing() bool {
	return k.t.onDownNodes[k.up.id] || k.up.ejection.IsNodeDead() || k.up.ejection.IsAgentAway()
}

// giveUpOnOwner counts a request that ends while its owner refuses it. It reports whether that is an error of the owner's
// version. A request counts once, however often it was refused.
func (k *picker) giveUpOnOwner() (isError bool) {
	first := k.shard.refusal
	if first == (refusal{}) || first.tenure != k.shard.tenure || k.t.shards == nil || k.isOwnersNodeFailing() {
		return false
	}

	k.countInTrial(first.at, func(m *shardtrial.Meter, a shardtrial.Attempt) { isError = m.GiveUp(a, k.t.shards.wait) })
	if isError {
		k.t.compared.record(k, retry.TimedOut, 0, k.now()-first.at)
	}
	return isError
}
