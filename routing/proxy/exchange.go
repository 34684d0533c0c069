package proxy

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/http1"
)

// exchange is one request, from its head to the end of its answer.
//
//	choose ──► connect ──► send ──► head of the answer ──► forward
//	   ▲          │          │               │
//	   └──────────┴──────────┴───────────────┘ on a failure, or a status to retry, if
//	      the request is safe to send again, an instance is left that was not tried,
//	      and the budget has a retry left
type exchange struct {
	from   *party
	to     downstream
	w      *work
	t      *target
	began  time.Duration
	client netip.Addr // the user's address, if a trusted proxy names it
	point  uint64     // see splitPoint; 0 until it is drawn

	replay    bool // the body is in w.body: the request can be sent again
	sent      bool // a part of a body that is not kept has been read
	delivered bool // an instance has had the request, and may have acted on it
	alone     bool // the present attempt found no other request of this proxy at its instance
	retries   int  // since the beginning, or the last waitForCapacity
	before    int  // retries before that
	wait      queueWait
	session   sessionState
	up        *upstream
	attemptAt time.Duration // when the present attempt began
	upload    *upload

	status   int
	head     time.Duration // from the beginning to the head of the answer
	received int64         // bytes of the answer's body
	err      error
}

// failure is why an attempt has no answer.
type failure struct {
	err error
	// stale says that a reused connection ended without a byte of an answer: the
	// instance closed it while it was idle.
	stale bool
	// refused says that there was no connection at all, so that the instance
	// cannot have acted on the request.
	refused bool
	// unresponsive says that a probe found the instance so while it was waited for.
	unresponsive bool
	// local says that this machine lacks something: descriptors, ports or memory.
	local bool
}

// noConnection is the failure of an attempt that got no connection: the instance has not
// seen the request, so that any request may be sent to another one.
func noConnection(err error) *failure {
	f := &failure{err: err, refused: true, unresponsive: errors.Is(err, errUnresponsive)}
	for _, cause := range []error{context.Canceled, syscall.EMFILE, syscall.ENFILE, syscall.EADDRNOTAVAIL, syscall.ENOBUFS, syscall.ENOMEM} {
		f.local = f.local || errors.Is(err, cause)
	}
	return f
}

// blames reports whether the failure counts against the instance.
func (f *failure) blames() bool { return !f.unresponsive && !f.local }

// run sends the request until there is an answer, forwards it, and reports
// whether the client's connection may go on.
func (x *exchange) run() bool {
	if err := x.keepBody(); err != nil {
		return x.replyBodyError(err)
	}
	x.openSession()
	x.w.pick.Tried = x.w.tried[:0:maxAttempts]
	x.w.pick.Now = x.began
	for {
		u := x.choose()
		switch {
		case x.session.refuse:
			return x.replyNoQuorum()
		case u == nil && x.retries > 0 && x.waitForCapacity(errOthersFull):
			continue
		case u == nil:
			return x.replyNoInstance()
		}
		x.up = u
		c, fail := x.attempt(u, false)
		if fail != nil && fail.stale && x.repeatable() {
			x.t.claim(u.instance)
			c, fail = x.attempt(u, true)
		}
		x.recordAttempt(c, fail)
		x.delivered = x.delivered || fail == nil || !fail.refused
		switch {
		case fail != nil && x.upload != nil && x.upload.gone:
			return x.replyBodyError(x.upload.err)
		case fail == nil && !x.retryStatus(c):
			return x.forward(c)
		case fail == nil: // another instance is asked
		case !x.retryFailure(fail) && !x.waitForCapacity(fail):
			return x.replyFailure(fail)
		}
	}
}

// keepBody reads a small body as a whole, so that it can be sent again on a retry, and
// in one write with the head.
func (x *exchange) keepBody() (err error) {
	req := &x.w.req
	x.w.body = nil
	switch {
	case req.Body == http1.BodyNone:
		x.replay = true
	case req.Body == http1.BodyLength && req.Length <= replayLimit && !req.ExpectContinue:
		x.w.body, err = x.to.readSmall(req.Length)
		x.replay = err == nil
	}
	return err
}

// repeatable reports whether sending the request again can do no harm: its
// method is idempotent (RFC 9110, 9.2.2) and its body is kept.
func (x *exchange) repeatable() bool {
	if !x.replay {
		return false
	}
	switch string(x.w.req.Method) {
	case http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodPut, http.MethodDelete:
		return true
	}
	return false
}

// attempt sends the request to an instance and reads the head of the answer. It uses
// an idle connection, if there is one and fresh is not set.
func (x *exchange) attempt(u *upstream, fresh bool) (*upConn, *failure) {
	p := x.from.p
	x.attemptAt, x.alone = p.clock.now(), u.stats.inflight.Load() == 1
	c, err := x.t.connect(p, u, fresh)
	if err != nil {
		x.t.release(u.instance, x.attemptAt, unknownLatency)
		return nil, noConnection(err)
	}
	fail := x.exchangeHeads(c)
	switch {
	case fail == nil:
		return c, nil
	case isTimeout(fail.err): // it is slow, and how slow is known
		x.drop(c, x.from.now()-x.attemptAt)
	default:
		x.drop(c, unknownLatency)
	}
	return nil, fail
}

// exchangeHeads sends the request, or its head while the body follows, and
// reads the head of the answer.
func (x *exchange) exchangeHeads(c *upConn) *failure {
	now := x.from.now()
	x.w.up = x.appendHead(x.w.up[:0])
	if x.replay {
		x.w.up = append(x.w.up, x.w.body...)
	}
	c.writeIn(now, x.t.spec.Timeouts.Stall.Std())
	if _, err := c.Conn.Write(x.w.up); err != nil {
		return &failure{err: err, stale: c.used}
	}
	wait := x.t.answerWait()
	c.readIn(now, wait)
	if !x.replay {
		x.sent = true
		c.moved.Store(int64(now))
		x.startUpload(c)
	}
	c.startWait(now, x.repeatable())
	fail := x.readHead(c, wait)
	if !c.endWait() {
		return &failure{err: errUnresponsive, unresponsive: true}
	}
	return fail
}

// readHead reads the head of the final answer and passes interim ones on.
func (x *exchange) readHead(c *upConn, wait time.Duration) *failure {
	for n := 0; n < maxInterim; {
		err := c.reader.ReadResponse(x.w.req.Method, &c.resp)
		switch {
		case err == nil && (c.resp.Status >= 200 || c.resp.Status == http.StatusSwitchingProtocols):
			return nil
		case err == nil && x.to.interim(x, c) != nil:
			return &failure{err: errClientGone}
		case err == nil:
			n++
		case !isTimeout(err):
			return &failure{err: err, stale: n == 0 && c.used && c.reader.Buffered() == 0}
		case !x.uploading(c, wait):
			return &failure{err: err}
		}
	}
	return &failure{err: errTooManyInterim}
}

// uploading reports whether a part of the body was sent during the wait for the
// answer. The wait then begins anew: an instance that still reads is not slow.
func (x *exchange) uploading(c *upConn, wait time.Duration) bool {
	if x.upload == nil {
		return false
	}
	left := time.Duration(c.moved.Load()) + wait - x.from.now()
	if left <= 0 {
		return false
	}
	c.readBy = 0
	c.readIn(x.from.now(), left)
	return true
}

// drop closes a connection whose exchange has failed.
func (x *exchange) drop(c *upConn, latency time.Duration) {
	_ = c.Close()
	x.joinUpload(c)
	x.release(c, latency)
}

// release stops counting the request as in flight at an instance.
func (x *exchange) release(c *upConn, latency time.Duration) {
	x.t.release(c.inst, x.from.now(), latency)
}

// retryStatus reports whether an answer is discarded, and the request sent to another
// instance, because the service retries answers with this status.
func (x *exchange) retryStatus(c *upConn) bool {
	status := c.resp.Status
	if status < len(x.t.retryOn) && x.t.retryOn[status] {
		x.from.p.ejector.noteFailure(x.t, c.inst, false)
		if x.repeatable() && x.nextAttempt(false) {
			c.inst.stats.count(status, x.from.now()-x.attemptAt)
			x.discard(c)
			return true
		}
		return false
	}
	c.inst.ejection.succeeded()
	return false
}

// discard throws an answer away. It reads a small one to its end, so that the
// connection can be used again, and closes the connection of a large one.
func (x *exchange) discard(c *upConn) {
	small := c.resp.Body == http1.BodyNone || c.resp.Body == http1.BodyLength && c.resp.Length <= drainLimit
	if small && !c.resp.Close {
		_, err := c.reader.CopyBody(io.Discard, c.resp.Body, c.resp.Length, http1.CopyOptions{})
		if err == nil && c.reader.Buffered() == 0 {
			x.release(c, unknownLatency) // an error may come fast
			c.inst.park(c, x.from.now())
			return
		}
	}
	x.drop(c, unknownLatency)
}

// retryFailure notes a failed attempt, and reports whether the request is to be sent
// to another instance.
func (x *exchange) retryFailure(fail *failure) bool {
	if errors.Is(fail.err, errClientGone) {
		return false
	}
	if fail.blames() {
		x.from.p.ejector.noteFailure(x.t, x.up.instance, fail.refused)
	}
	if !(fail.refused && !x.sent || x.repeatable()) {
		return false
	}
	return x.nextAttempt(fail.unresponsive)
}

// errOthersFull is the failure of a request that some instances have refused while
// the others are full.
var errOthersFull = &failure{refused: true}

// waitForCapacity waits for an instance that accepts connections, after all have
// refused, and reports whether to try again from the beginning. A request that an
// instance may have acted on does not wait.
func (x *exchange) waitForCapacity(fail *failure) bool {
	if x.delivered || !fail.refused || fail.local || !x.from.p.waitWhileRefused(x.t, &x.wait) {
		return false
	}
	t := x.from.p.plans.targets()[x.t.group]
	if t == nil {
		return false
	}
	x.t, x.before, x.retries, x.session.failed = t, x.before+x.retries, 0, false
	x.w.pick.Tried = x.w.tried[:0:maxAttempts]
	return true
}

// nextAttempt reports whether the request may be sent to an instance that was not
// tried yet. That costs a retry of the budget, unless free is set: when the last
// instance did no work on the request, another attempt is no additional load.
func (x *exchange) nextAttempt(free bool) bool {
	// The newest plan knows instances that were replaced, or ejected with this one.
	if t := x.from.p.plans.targets()[x.t.group]; t != nil && t != x.t {
		x.t = t
		x.w.pick.Tried = x.w.tried[:0:maxAttempts]
	}
	k := slices.IndexFunc(x.t.ups, func(u *upstream) bool { return u.instance == x.up.instance })
	if k >= 0 && !slices.Contains(x.w.pick.Tried, int32(k)) {
		x.w.pick.Tried = append(x.w.pick.Tried, int32(k))
	}
	x.session.failed = true
	switch {
	case x.retries+1 >= min(x.t.spec.Retry.Attempts, maxAttempts) || !x.t.hasUntried(&x.w.pick):
		return false
	case free:
		x.t.events.moved.Add(1)
	case !x.t.budget.spend():
		x.t.events.noBudget.Add(1)
		return false
	}
	x.retries++
	x.t.events.retries.Add(1)
	return true
}

// replyFailure answers a request that no instance has answered.
func (x *exchange) replyFailure(fail *failure) bool {
	x.err = fail.err
	if errors.Is(fail.err, errClientGone) {
		x.t.events.clientGone.Add(1)
		return false
	}
	a := answer{status: http.StatusBadGateway, code: "unavailable", cause: causeBroken}
	var timeout net.Error
	switch {
	case fail.refused && x.from.p.waker.isClosed(x.t):
		return x.replyNoInstance()
	case fail.refused:
		a.cause, a.message, a.retryAfter = causeNoConnection, "no connection to an instance could be made", time.Second
	case errors.Is(fail.err, os.ErrDeadlineExceeded), errors.As(fail.err, &timeout) && timeout.Timeout():
		a.cause, a.status, a.message = causeTimeout, http.StatusGatewayTimeout, "the instance did not answer in time"
	case fail.unresponsive:
		a.cause, a.message = causeTimeout, "the instance has stopped answering; it may have carried out the request"
	default:
		a.message = "the instance broke the connection off"
	}
	return x.replyError(a)
}

// replyNoInstance answers a request for which there is no instance.
func (x *exchange) replyNoInstance() bool {
	a := answer{
		status: http.StatusServiceUnavailable, code: "unavailable", message: "no instance of the service can take the request",
		retryAfter: time.Second, cause: causeNoInstance,
	}
	if x.from.p.waker.isClosed(x.t) {
		a.message = "the service is to have no instances: its group has maxSize 0 or is being deleted"
	}
	return x.replyError(a)
}

// replyError sends an answer of the proxy itself, and reports whether the client may
// send another request.
func (x *exchange) replyError(a answer) bool {
	x.t.events.failed[a.cause].Add(1)
	x.status = a.status
	x.head = x.from.now() - x.began
	a.close = a.close || x.sent || !x.replay
	return x.to.answer(a)
}

// replyBodyError answers a request whose body did not arrive.
func (x *exchange) replyBodyError(err error) bool {
	x.err = asClientGone(err)
	var bad *http1.Error
	switch {
	case errors.As(err, &bad):
		if bad.Status == http.StatusRequestEntityTooLarge {
			x.t.events.tooLarge.Add(1)
		}
		return x.replyError(answer{status: bad.Status, code: "invalid", message: bad.Reason, close: true})
	case errors.Is(err, os.ErrDeadlineExceeded):
		return x.replyError(answer{status: http.StatusRequestTimeout, code: "timeout", message: "the body did not arrive in time", close: true})
	}
	x.t.events.clientGone.Add(1)
	return false
}

// choose picks an instance: the session's, or the balancer's. If there is none, it
// waits for one. The request counts as in flight at the instance from then on.
func (x *exchange) choose() *upstream {
	u := x.sessionInstance()
	if x.session.refuse {
		return nil
	}
	if u != nil {
		x.t.claim(u.instance)
		return u
	}
	r := &x.w.pick
	switch {
	case x.session.id != "" && x.t.spec.Stickiness.Strategy == fsm.StickyHash:
		r.Hash = xxh3.HashString(x.session.id)
	case x.retries == 0:
		r.Hash = x.t.hash.of(x.client, &x.w.req)
	}
	if _, u = x.t.pick(r, x.t.poolFor(x.splitPoint(), x.up != nil)); u == nil && x.retries == 0 {
		x.from.p.waitForInstance(x.t, &x.wait, func(woken bool) (done bool) {
			u, done = x.chooseAgain(woken)
			return done
		})
	}
	return u
}

// chooseAgain picks an instance by the newest plan, for a request that waits for one.
// It reports whether the wait is over.
func (x *exchange) chooseAgain(woken bool) (u *upstream, done bool) {
	t := x.from.p.plans.targets()[x.t.group]
	if t == nil { // the service was removed
		return nil, true
	}
	x.t = t
	if woken { // a new session gets its place now, or its second request would go elsewhere
		if u := x.sessionInstance(); u != nil || x.session.refuse {
			if u != nil {
				x.t.claim(u.instance)
			}
			return u, true
		}
	}
	x.w.pick.Tried = x.w.tried[:0:maxAttempts]
	_, u = x.t.pick(&x.w.pick, x.t.poolFor(x.splitPoint(), x.up != nil))
	return u, u != nil
}
