package proxy

import (
	"errors"
	"net/http"

	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/header"
	"github.com/pacelinehq/paceline/routing/internal/retry"
)

var (
	errClientGone     = errors.New("the client disconnected")
	errInstanceGone   = errors.New("the instance is lost, or its node is unreachable")
	errUpgrade        = errors.New("it switches protocols without an upgrade request")
	errTooManyInterim = errors.New("too many 1xx responses precede it")
)

// forward passes the instance's answer on to the client, and reports whether
// the client may send another request.
func (x *exchange) forward(c *upConn) bool {
	now := x.now()
	x.status, x.latency = c.resp.Status, now-x.began
	took := now - x.attemptAt // the instance is not to blame for what was before
	c.inst.stats.count(x.status, took)
	awaitsStatus := c.hasGRPCResponse()
	if x.status < http.StatusBadRequest && !awaitsStatus {
		c.inst.noteCompleted(now)
	}
	c.inst.backlog.Answered(took, x.alone)
	if x.bodyCopy != nil {
		x.bodyCopy.forget(x.upload)
	}
	if x.t.shapesResponses {
		x.shapeResponse(&c.resp)
	}
	if x.status == http.StatusSwitchingProtocols || header.IsEventStream(&c.resp) {
		x.becomeStream()
		endStream := x.session.beginStream()
		defer endStream()
	}
	x.session.setCookies(&c.resp)
	if x.status == http.StatusSwitchingProtocols {
		if len(upgradeTo(x.up, x.req)) == 0 || !x.upload.finish() {
			x.drop(c, unknownLatency)
			return x.replyFailure(retry.Invalid, errUpgrade)
		}
		x.t.events.upgrades.Add(1)
		unwatch := x.closeWhenOutdated(c)
		c.client.attach(x.to)
		x.err = x.to.upgrade(x, c)
		if c.client.detach() {
			x.err = errInstanceGone
		}
		unwatch()
		_ = c.Close()
		x.release(c, took)
		return false
	}
	// An answer that comes before the body was sent as a whole is the last on
	// its connections: what is left of the body is not read.
	early := !x.upload.finish()
	unwatch := neverClosed
	if x.isStream || c.call != nil { // it may never end
		unwatch = x.closeWhenOutdated(c)
	}
	isArriving := !hasArrived(c)
	if isArriving {
		x.chargeTransfer(c)
		c.client.attach(x.to)
	}
	again, err := x.to.reply(x, c, early && !x.isBuffered)
	isGone := isArriving && c.client.detach()
	if isGone {
		err = errInstanceGone
	}
	x.upload.stop()
	isClosed := !unwatch() || x.claim.IsShed()
	c.mustClose = c.mustClose || isClosed
	hasLeft := err != nil && c.call != nil && x.to.hasLeft() // which has ended the instance's stream
	isCancelled := hasLeft || (err != nil && isClosed)
	x.err = err
	if isCancelled && !isGone {
		x.err = errClientGone
	}
	if _, ok := errors.AsType[*http1.ReadError](x.err); ok && !c.hasLostLink() && c.resp.Status < http.StatusBadRequest && (x.upload == nil || x.upload.err == nil) {
		x.t.tally.recordBrokenBody(x.up, x.splitPoint())
		x.t.compared.recordBrokenBody(&x.picker, x.attemptAt)
	}
	if awaitsStatus && err == nil {
		x.settleGRPCCall(c)
	}
	x.release(c, took)
	// The connection of an answer that was not passed on as a whole ends, and
	// the client's with it, so that nobody takes a part for the whole.
	c.mustClose = c.mustClose || err != nil || early
	x.parkOrClose(c)
	return again && err == nil
}

// hasArrived reports whether the whole response is in the connection's buffer.
func hasArrived(c *upConn) bool {
	return c.resp.Body == http1.BodyNone || (c.resp.Body == http1.BodyLength && c.resp.Length <= int64(c.reader.Buffered()))
}

// clientError marks an error of the client's side, which says nothing about
// the instance.
type clientError struct{ err error }

// Error says what the connection said.
func (e *clientError) Error() string { return "client connection: " + e.err.Error() }

// Unwrap makes it an [errClientGone].
func (e *clientError) Unwrap() []error { return []error{errClientGone, e.err} }

func asClientGone(err error) error {
	if err == nil {
		return nil
	}
	return &clientError{err}
}
