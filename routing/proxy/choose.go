package proxy

import (
	"net/netip"
	"slices"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/routing/balance"
	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/budget"
	"github.com/pacelinehq/paceline/routing/internal/retry"
	"github.com/pacelinehq/paceline/routing/internal/routekey"
)

// picker finds the instances for a request or a TCP connection. It carries out the steps of its
// [retry.Attempts], but for the attempt itself:
//
//	for k.find() {
//		// make an attempt at k.up
//		k.settle(outcome, status, took)
//	}
type picker struct {
	*party
	t       *target
	req     *http1.Request // nil for a TCP connection
	client  netip.Addr     // the user's address, if a trusted proxy names it
	watched requester      // nil for a TCP connection, whose client may well send its end first
	claim   *budget.Claim
	session sessionState
	shard   shardState
	point   uint64 // see splitPoint; 0 until it is drawn

	attempts retry.Attempts
	step     retry.Step
	up       *upstream // of the present or last attempt
	ask      balance.Request
	tried    [retry.MaxAttempts]int32 // the room for ask.Tried

	spent     time.Duration // of timeouts.request, by the attempts so far
	waitUntil time.Duration // the end of all waits; 0 before the first
	pause     time.Duration // of the last retry.WaitForCapacity
}

// begin prepares a new picker. It must not be copied afterwards.
func (k *picker) begin(from *party, t *target, req *http1.Request, client netip.Addr, now time.Duration) {
	k.party, k.req, k.client, k.attempts, k.ask.Now, k.session.k = from, req, client, retry.New(req), now, k
	k.use(t)
}

// use goes on with a target, and forgets which instances were tried. It reports false
// for nil: the service was removed. For an alarm or a turn, so was one that has no durable keys any more.
func (k *picker) use(t *target) bool {
	if t == nil || (k.shard.isOwn() && !t.isDurable()) {
		return false
	}
	k.t, k.ask.Tried = t, k.tried[:0]
	return true
}

// newest returns the service's target in the newest plan, or nil.
func (k *picker) newest() *target { return k.p.plans.targets()[k.t.group] }

// find carries out steps until there is an instance to try, or reports false when it is time to
// answer. The request counts as in flight at k.up from then on.
func (k *picker) find() bool {
	for k.step != retry.Answer {
		var u *upstream
		o, wasSharded := retry.WaitFailed, k.attempts.IsSharded
		switch k.step {
		case retry.TryFirst, retry.TryOther:
			u, o = k.choose(true), retry.NoInstance
		case retry.TrySame:
			u = k.up.claim()
		case retry.WaitForInstance:
			u = k.waitForInstance()
		case retry.WaitForOwner:
			u = k.waitForOwner()
		case retry.WaitForCapacity:
			if k.waitForCapacity() && k.use(k.newest()) {
				o = retry.PauseOver
			}
		}
		hasWaited := (k.step == retry.WaitForInstance || k.step == retry.WaitForCapacity) && (u != nil || o == retry.PauseOver)
		hasWaited = hasWaited || k.step == retry.WaitForOwner
		if k.claim.IsShed() || (hasWaited && k.hasClientLeft()) {
			k.giveUp(u)
			return false
		}
		if u != nil && k.isOutdated(u) {
			k.pickAgain(u)
			continue
		}
		if u != nil {
			if k.session.isNew {
				k.session.bindTo(u)
			}
			k.up = u
			return true
		}
		if k.session.noQuorum {
			o = retry.NoQuorum
		}
		if wasSharded != k.attempts.IsSharded { // the service has changed, and the request needs the other kind of wait
			o = retry.NoInstance
		}
		if o == retry.WaitFailed && !k.isNodeDown() && k.shard.err == nil && !k.shard.isBackground() && !k.giveUpOnOwner() {
			k.t.compared.recordUnserved(k)
		}
		k.step = k.attempts.Next(o, retry.Allowance{})
	}
	return false
}

// releaseInstance stops counting the request as in flight at an instance. A batch has never counted.
func (k *picker) releaseInstance(i *instance, latency time.Duration) {
	if !k.shard.isBatch {
		k.t.release(i, k.now(), latency)
	}
}

// hasClientLeft reports whether nobody waits for the response any more.
func (k *picker) hasClientLeft() bool { return k.watched != nil && k.watched.hasLeft() }

// giveUp ends a request that was shed, or whose client has left during a wait. u is the instance that it has found, or nil.
func (k *picker) giveUp(u *upstream) {
	if u != nil {
		k.t.release(u.instance, k.now(), unknownLatency) // which passes the turn on
	}
	k.giveUpOnOwner()
	k.step = k.attempts.Next(retry.ClientGone, retry.Allowance{})
}

// answerWait returns how long the next attempt may wait for the head of its response, and its outcome after that.
func (k *picker) answerWait() (time.Duration, retry.Outcome) {
	if k.shard.isTask() {
		return k.shard.delivery.TaskTimeout, retry.TimedOut
	}
	if k.shard.isBackground() {
		return durablekeys.AlarmTimeout(&k.t.spec), retry.TimedOut
	}

	left := k.t.spec.Timeouts.Request.Std() - k.spent
	if try := k.t.spec.Retry.PerTryTimeout.Std(); try > 0 && try < left && !k.attempts.IsSharded {
		return try, retry.TryTimedOut
	}
	return left, retry.TimedOut
}

// choose returns the shard's owner, the session's instance if bySession is set, or else the balancer's; nil if there is none.
func (k *picker) choose(bySession bool) *upstream {
	k.attempts.IsSharded = k.req != nil && k.t.shards != nil
	if k.attempts.IsSharded {
		return k.chooseOwner()
	}

	if bySession && k.req != nil && k.t.spec.Stickiness.Strategy == fsm.StickyTable {
		if u := k.session.instance(k.step == retry.TryOther); u != nil {
			return u.claim()
		}
		if k.session.noQuorum {
			return nil
		}
	}
	k.ask.Hash = k.hash()
	u := k.t.pick(&k.ask, k.t.poolFor(k.splitPoint(), k.up != nil))
	if k.t.holdsState() {
		return k.passOverEjected(u)
	}
	return u
}

// hash returns what the hash balancers go by.
func (k *picker) hash() uint64 {
	switch {
	case k.req == nil:
		return routekey.HashAddr(k.client)
	case k.session.id != "" && k.t.spec.Stickiness.Strategy == fsm.StickyHash:
		return xxh3.HashString(k.session.id)
	}
	return k.t.hash.Of(k.client, k.req)
}

// splitPoint returns the number that decides the request's pool and cohort; 0 where neither needs one.
func (k *picker) splitPoint() uint64 {
	t, s := k.t, &k.session
	switch {
	case !t.split.IsJudged():
		return k.point
	case s.known:
		return t.split.SessionPoint(s.ticket.Session)
	case t.hash.IsSet() && t.spec.Stickiness.Strategy != fsm.StickyHash:
		return t.split.HashPoint(k.hash())
	case s.id != "":
		return t.split.SessionPoint(affinity.KeyOf(s.id))
	}
	return k.sequencePoint()
}

// sequencePoint returns the request's number in the sequence that keeps shares exact; 0 where none is needed.
// A request draws once, however often it waits or is retried.
func (k *picker) sequencePoint() uint64 {
	if k.point == 0 && k.t.split.IsJudged() {
		k.point = fsm.SequencePoint(k.t.turns.Add(1) - 1)
	}
	return k.point
}

// settle takes the outcome of a client's attempt at k.up: it gets the next step, and notes what the outcome
// says of the instance. status is that of the answer, or 0, and took the time until its head or the failure.
func (k *picker) settle(o retry.Outcome, status int, took time.Duration) {
	if k.claim.IsShed() && status == 0 { // which has caused the failure
		o = retry.ClientGone
	}
	if o == retry.LinkLost { // which says nothing about the instance or its version
		k.step = k.attempts.Next(o, retry.Allowance{})
		return
	}

	if status != 0 && k.attempts.Last() == retry.RefusedByOwner {
		k.t.loads.signal(k.shard.tenure.shard)
	}
	k.settleTrial(o, status, took)
	if o == retry.RefusedByOwner || o == retry.RefusedBodyLost || o == retry.Superseded { // a correct response, which is held against no instance
		k.step = k.attempts.Next(o, retry.Allowance{})
		return
	}

	t, u, point := k.t, k.up, k.splitPoint()
	var left retry.Allowance
	if o != retry.Answered && o != retry.Stale && !k.attempts.IsSharded { // no other instance is asked after these
		left = k.exclude(u)
	}
	if k.attempts.WouldRepeat(o) {
		left.IsTooLate = k.spent >= k.t.spec.Timeouts.Request.Std() || k.hasClientLeft()
		left.MustStay = !left.IsTooLate && k.mustStay(o)
	}
	k.step = k.attempts.Next(o, left)
	if t.compared != nil && k.step != retry.TrySame && !t.onDownNodes[u.id] && !u.ejection.IsAgentAway() {
		t.compared.record(k, o, status, took)
	}
	if k.step == retry.TrySame || o == retry.ClientGone || o == retry.Unsendable || o == retry.Starved {
		return // the instance is not at fault
	}
	if k.step == retry.Answer && status != 0 {
		k.t = t // an answer is passed on by the plan that asked for it
	}
	t.tally.recordAttempt(u, point, status, took)
	if status == 0 && o != retry.Refused && o != retry.Hung && o != retry.Unreachable { // these may be the network's fault
		u.stats.unanswered.Add(1)
	}

	var now time.Duration // only a service with state pays for the clock
	if t.holdsState() {
		now = k.now()
		if k.isLongPoll(o, now-took) {
			u.stats.failures.Add(1)
			return
		}
		k.noteClient(status, now)
	}

	switch o {
	case retry.Answered:
		u.ejection.Succeeded()
	case retry.Hung, retry.Unreachable: // the probe has judged it
	case retry.Invalid, retry.StreamReset: // it works, and its peers would respond alike: one bad route must not eject them all
		u.stats.failures.Add(1)
	default:
		k.p.ejector.noteFailure(t, u.instance, o == retry.Refused, now)
	}
}

// exclude marks an instance as tried, and returns what is left for a retry. A request takes the
// newest plan, which knows instances that were replaced, or ejected with this one.
func (k *picker) exclude(u *upstream) retry.Allowance {
	if t := k.newest(); t != k.t && k.req != nil {
		k.use(t)
	}
	n := slices.IndexFunc(k.t.ups, func(v *upstream) bool { return v.instance == u.instance })
	if n >= 0 && !slices.Contains(k.ask.Tried, int32(n)) {
		k.ask.Tried = append(k.ask.Tried, int32(n))
	}
	return retry.Allowance{Attempts: k.t.spec.Retry.Attempts, HasUntried: k.t.hasUntried(&k.ask), Budget: &k.t.budget}
}

// retry.WaitForInstance waits until choose finds an instance by the newest plan, or returns nil.
// It has a group at size 0 started.
func (k *picker) waitForInstance() (u *upstream) {
	t := k.t
	if k.p.waker.isClosed(t) || (len(t.ups) == 0 && k.isNodeDown()) {
		return nil
	}
	isOver := func(bySession bool) bool {
		if !k.use(k.newest()) {
			return true
		}
		u = k.choose(bySession)
		return u != nil || k.session.noQuorum || k.attempts.IsSharded
	}

	ctx, cancel := k.untilShed()
	defer cancel()
	for {
		turn := t.join(&t.queue)
		if turn == nil {
			return nil
		}
		if isOver(false) { // an instance has become free between the last pick and joining
			t.queue.Leave(turn)
			return u
		}
		left := k.waitLeft(t)
		k.p.waker.request(t.service)
		if !t.queue.Wait(ctx, turn, left) {
			if !k.claim.IsShed() {
				t.events.queueTimeouts.Add(1)
			}
			return nil
		}
		if isOver(true) { // a new session gets its place now, or its second request would go elsewhere
			return u
		}
	}
}

// retry.WaitForCapacity waits until an instance accepts a connection, the plan changes or a pause is over,
// and reports whether to ask the instances again. A process that was just launched does not listen
// yet, and one that has ended is about to be replaced.
func (k *picker) waitForCapacity() bool {
	t := k.t
	if k.p.waker.isClosed(t) || k.isNodeDown() {
		return false
	}
	turn := t.join(&t.paused)
	if turn == nil {
		return false
	}
	left := k.waitLeft(t)
	if left <= 0 || k.p.life.Err() != nil {
		t.paused.Leave(turn)
		t.events.queueTimeouts.Add(1)
		return false
	}
	first := k.p.timing.firstPause
	k.pause = async.Backoff{First: first, Max: max(first, lastPause)}.Next(k.pause)
	t.paused.Wait(k.p.life, turn, min(k.pause, left))
	return true
}

// waitLeft returns how long the request may still wait. The first call begins the wait.
func (k *picker) waitLeft(t *target) time.Duration {
	now := k.now()
	if k.waitUntil == 0 {
		k.waitUntil = now + t.spec.Timeouts.Queue.Std()
		if k.attempts.IsSharded {
			k.waitUntil = now + t.shards.wait
		}
		t.events.queued.Add(1)
	}
	return k.waitUntil - now
}
