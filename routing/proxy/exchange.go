package proxy

import (
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/http1"
)

// exchange is one request, from its head to the end of its answer. It only moves bytes: its
// picker says where to, and how often.
type exchange struct {
	picker
	to    downstream
	w     *work
	began time.Duration

	attemptAt time.Duration // when the present attempt began
	alone     bool          // it found no other request of this proxy at its instance
	upload    *upload       // nil for a body that is kept

	status   int
	latency  time.Duration // from the beginning to the head of the answer
	received int64         // bytes of the answer's body
	err      error
	finished bool // see [requestCount]
	isStream bool // it counts in the streams of its instance
}

// run sends the request until there is an answer, forwards it, and reports
// whether the client's connection may go on.
func (x *exchange) run() bool {
	var err error
	if x.req.Body != http1.BodyNone && isBodyKept(x.req) {
		if x.w.body, err = x.to.readSmall(x.req.Length); err != nil {
			return x.replyBodyError(err)
		}
	}
	if x.t.spec.Stickiness.Strategy != fsm.StickyStateless {
		x.session.open()
	}
	for x.find() {
		var c *upConn
		var o outcome
		if c, o, err = x.attempt(); err != nil {
			x.settle(o, 0, 0)
			continue
		}
		if x.settle(o, c.resp.Status, x.now()-x.attemptAt); x.step == answer {
			return x.forward(c)
		}
		x.discard(c)
	}
	return x.replyFailure(x.attempts.last, err)
}

// attempt sends the request to x.up. It returns the connection with the head of the answer, or an error.
func (x *exchange) attempt() (*upConn, outcome, error) {
	x.w.toInstance = append(x.appendHead(x.w.toInstance[:0], x.req, &x.session), x.w.body...)
	x.attemptAt, x.alone = x.now(), x.up.stats.inflight.Load() == 1
	c, err := x.t.connect(x.p.env, x.up, x.step == trySame)
	if err != nil {
		return nil, dialOutcome(err), err
	}
	o, err := x.exchangeHeads(c)
	switch {
	case err == nil:
		return c, o, nil
	case isTimeout(err): // it is slow, and how slow is known
		x.drop(c, x.now()-x.attemptAt)
	default:
		x.drop(c, unknownLatency)
	}
	if x.upload != nil && x.upload.gone {
		o = clientGone
	}
	return nil, o, err
}

// exchangeHeads sends the request, or its head while the body follows, and
// reads the head of the answer.
func (x *exchange) exchangeHeads(c *upConn) (outcome, error) {
	now := x.now()
	c.writeIn(now, x.t.spec.Timeouts.Stall.Std())
	if _, err := c.Conn.Write(x.w.toInstance); err != nil {
		return brokenOff(c.used), err
	}
	wait := x.t.answerWait()
	c.readIn(now, wait)
	if !isBodyKept(x.req) {
		c.moved.Store(int64(now))
		x.upload = startUpload(x.to, c, x.req, &x.t.spec)
	}
	c.startWait(now, x.attempts.isRepeatable)
	o, err := x.readHead(c, wait)
	if !c.endWait() {
		return hung, errUnresponsive
	}
	return o, err
}

// readHead reads the head of the final answer and passes interim ones on.
func (x *exchange) readHead(c *upConn, wait time.Duration) (outcome, error) {
	for n := 0; n < maxInterim; {
		switch err := c.reader.ReadResponse(x.req.Method, &c.resp); {
		case isTimeout(err):
			if !x.upload.extendWait(wait) {
				return unanswered, err
			}
		case err != nil:
			return brokenOff(n == 0 && c.used && c.reader.Buffered() == 0), err
		case slices.Contains(x.t.spec.Retry.Statuses, c.resp.Status):
			return badStatus, nil
		case c.resp.Status >= 200 || c.resp.Status == http.StatusSwitchingProtocols:
			return answered, nil
		case x.to.interim(x, c) != nil:
			return clientGone, errClientGone
		default:
			n++
		}
	}
	return unanswered, errTooManyInterim
}

// brokenOff returns the outcome of an attempt whose connection has ended.
func brokenOff(isStale bool) outcome {
	if isStale {
		return stale
	}
	return unanswered
}

// drop closes a connection whose exchange has failed.
func (x *exchange) drop(c *upConn, latency time.Duration) {
	_ = c.Close()
	x.upload.stop()
	x.release(c, latency)
}

// release stops counting the request as in flight at an instance.
func (x *exchange) release(c *upConn, latency time.Duration) {
	if x.isStream {
		x.isStream = false
		c.inst.streams.Add(-1)
	}
	x.t.release(c.inst, x.now(), latency)
}

// discard throws an answer away. It reads a small one to its end, so that the
// connection can be used again, and closes the connection of a large one.
func (x *exchange) discard(c *upConn) {
	c.inst.stats.count(c.resp.Status, x.now()-x.attemptAt)
	small := c.resp.Body == http1.BodyNone || c.resp.Body == http1.BodyLength && c.resp.Length <= drainLimit
	if small && !c.resp.Close {
		_, err := c.reader.CopyBody(io.Discard, c.resp.Body, c.resp.Length, http1.CopyOptions{})
		if err == nil && c.reader.Buffered() == 0 {
			x.release(c, unknownLatency) // an error may come fast
			c.inst.park(c, x.now())
			return
		}
	}
	x.drop(c, unknownLatency)
}

// replyError sends an answer of the proxy itself, and reports whether the client may
// send another request.
func (x *exchange) replyError(a problem) bool {
	x.t.events.failed[a.cause].Add(1)
	x.status = a.status
	x.latency = x.now() - x.began
	a.close = a.close || !isBodyKept(x.req)
	return x.to.sendProblem(a)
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
		return x.replyError(problem{status: bad.Status, code: "invalid", message: bad.Reason, close: true})
	case errors.Is(err, os.ErrDeadlineExceeded):
		return x.replyError(problem{status: http.StatusRequestTimeout, code: "timeout", message: "timed out reading the request body", close: true})
	}
	x.t.events.clientGone.Add(1)
	return false
}

// replyFailure answers a request that no instance has answered; err is that of the last attempt.
func (x *exchange) replyFailure(o outcome, err error) bool {
	a := problem{status: http.StatusBadGateway, code: "unavailable", cause: causeBroken, message: "the instance closed the connection unexpectedly"}
	isUnconnected := o == refused || o == unreachable || o == starved
	if o != noInstance {
		x.err = err
	}
	var timeout net.Error
	switch {
	case o == clientGone && x.upload != nil && x.upload.gone:
		return x.replyBodyError(x.upload.err)
	case o == clientGone:
		x.t.events.clientGone.Add(1)
		return false
	case o == noQuorum:
		x.err = errNoQuorum
		a = problem{status: http.StatusServiceUnavailable, code: "no_leader", cause: causeNoQuorum, message: errNoQuorum.Error(), retryAfter: time.Second}
	case (o == noInstance || isUnconnected) && x.p.waker.isClosed(x.t):
		a.status, a.cause, a.retryAfter = http.StatusServiceUnavailable, causeNoInstance, time.Second
		a.message = "the service has no instances: its group has maxSize 0 or is being deleted"
	case o == noInstance:
		a.status, a.cause, a.retryAfter = http.StatusServiceUnavailable, causeNoInstance, time.Second
		a.message = "no instance of the service is available"
	case isUnconnected:
		a.cause, a.message, a.retryAfter = causeNoConnection, "cannot connect to an instance", time.Second
	case isTimeout(err), errors.As(err, &timeout) && timeout.Timeout():
		a.cause, a.status, a.message = causeTimeout, http.StatusGatewayTimeout, "the instance did not respond in time"
	case o == hung:
		a.cause, a.message = causeTimeout, "the instance stopped responding; it may have processed the request"
	}
	return x.replyError(a)
}
