package proxy

import (
	"errors"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/compress"
	"github.com/pacelinehq/paceline/routing/internal/retry"
	"github.com/pacelinehq/paceline/routing/internal/spool"
)

// exchange is one request, from its head to the end of its answer. It only moves bytes: its
// picker says where to, and how often.
type exchange struct {
	picker
	to    downstream // nil for an [ownRequest]
	w     *work
	began time.Duration

	attemptAt  time.Duration // when the present attempt began
	alone      bool          // it found no other request of this proxy at its instance
	upload     *upload       // nil for a body that is kept
	spool      *spool.Body   // nil unless the body is buffered
	bodyCopy   *bodyCopy     // nil unless the body streams to the owner of a shard
	isBuffered bool          // the whole body is in the spool

	status   int
	latency  time.Duration    // from the beginning to the head of the answer
	received int64            // bytes of the answer's body
	coding   *compress.Coding // with which the proxy compresses it; nil for none
	reason   string           // the message of a response of the proxy itself
	err      error
	finished bool // see [requestCount]
	isStream bool // it counts in the streams of its instance

	isAccepted bool // its turn has deferred the response, which has not come in time

	hasSocketCharge bool  // see chargeProgress
	uploadCharge    int64 // bytes that chargeUpload has charged for the present attempt
}

// try makes one attempt of a client's request at x.up, and settles it. It returns the connection with the response to
// forward, or else nil and the attempt's error, if it had one.
func (x *exchange) try() (*upConn, error) {
	c, o, err := x.attempt()
	if err == nil {
		o, err = x.screen(c, o)
	}
	if err != nil {
		x.settle(o, 0, x.now()-x.attemptAt)
		return nil, err
	}

	x.settle(o, c.resp.Status, x.now()-x.attemptAt)
	switch {
	case x.step != retry.Answer:
		x.discard(c)
		return nil, nil
	case x.t.assets != nil && c.resp.Status == http.StatusNotFound:
		return x.findAsset(c), nil
	}
	return c, nil
}

// attempt sends the request to x.up. It returns the connection with the head of the answer, or an error.
func (x *exchange) attempt() (*upConn, retry.Outcome, error) {
	x.w.toInstance = append(x.appendRequestHead(x.w.toInstance[:0]), x.w.body...)
	x.attemptAt, x.alone = x.now(), x.up.stats.inflight.Load() == 1
	c, err := x.connect()
	if err != nil {
		x.noteNoConnection(err)
		return nil, dialOutcome(err), err
	}
	x.claim.Watch(c)
	x.beginWaitForOwner()
	var o retry.Outcome
	if c.call != nil {
		o, err = x.exchangeH2CHeads(c)
	} else {
		o, err = x.exchangeHeads(c)
	}
	o = c.blame(o)
	x.endWaitForOwner(c, o, err)
	if o != retry.Answered && o != retry.LinkLost { // the next attempt gets the whole time again
		x.spent += x.now() - x.attemptAt
	}
	switch {
	case err == nil:
		return c, o, nil
	case isTimeout(err): // it is slow, and how slow is known
		x.drop(c, x.now()-x.attemptAt)
	default:
		x.drop(c, unknownLatency)
	}
	if x.upload != nil && x.upload.gone {
		o = retry.ClientGone
	}
	if o == retry.Refused && x.attempts.IsSharded && !x.rewindBody() { // an h2c owner has declined the stream
		o = retry.RefusedBodyLost
	}
	return nil, o, err
}

// screen drops a response of a shard's owner that the client must not get, and returns the attempt's outcome.
func (x *exchange) screen(c *upConn, o retry.Outcome) (retry.Outcome, error) {
	switch {
	case x.isRefusal(c):
		return x.dropRefusal(c), errOwnerRefused
	case x.isSuperseded(c):
		x.drop(c, unknownLatency)
		return retry.Superseded, errSuperseded
	}
	return o, nil
}

// connect returns a connection to x.up, or else releases the instance.
func (x *exchange) connect() (*upConn, error) {
	if x.t.speaksH2C() {
		return x.connectH2C()
	}
	return x.connectTo(x.up, x.attemptAt, x.reuse())
}

// isBodyKept reports whether the whole body goes out with the head. That of an own request always does.
func (x *exchange) isBodyKept() bool { return x.to == nil || retry.IsBodyKept(x.req) }

// stall is how long a body may make no progress.
func (x *exchange) stall() time.Duration {
	if x.isGRPCCall() {
		return x.t.spec.Timeouts.Tunnel.Std()
	}
	return x.t.spec.Timeouts.Stall.Std()
}

// reuse says which idle connections the next attempt may use.
func (x *exchange) reuse() reuse {
	switch {
	case x.step == retry.TrySame:
		return reuseNone
	case x.shard.turn != nil && x.shard.turn.IsSuspect: // an idle connection to a dead owner would cost it another lost run
		return reuseNone
	case x.attempts.MayRepeat():
		return reuseAny
	}
	return reuseRecent
}

// exchangeHeads sends the request, or its head while the body follows, and
// reads the head of the answer.
func (x *exchange) exchangeHeads(c *upConn) (retry.Outcome, error) {
	now := x.now()
	wait, onTimeout := x.answerWait()
	c.WriteIn(now, min(wait, x.stall()))
	// After any other error the connection has ended, and reading shows whether the instance has responded first.
	_, err := c.Conn.Write(x.w.toInstance)
	if isTimeout(err) {
		return onTimeout, err
	}
	c.mustClose = c.mustClose || err != nil

	c.ReadIn(now, wait)
	if !x.isBodyKept() {
		x.chargeUpload(c)
		c.moves(x.stall())
		x.upload = startUpload(x.bodySource(), c, x.req, x.stall(), x.maxBodyBytes())
	}
	c.startWait(now, x.attempts.MayRepeat())
	o, err := x.readHead(c, wait, onTimeout)
	if !c.endWait() {
		if err == nil { // the head came just as a probe closed the connection
			x.attempts.ResponseBegan()
		}
		return retry.Hung, errUnresponsive
	}
	return o, err
}

// readHead reads the head of the final answer and passes interim ones on.
func (x *exchange) readHead(c *upConn, wait time.Duration, onTimeout retry.Outcome) (retry.Outcome, error) {
	for n := 0; n < maxInterim; {
		err := c.reader.ReadResponse(x.req.Method, &c.resp)
		if err != nil && (n > 0 || c.reader.Buffered() > 0) {
			x.attempts.ResponseBegan()
		}

		switch {
		case isTimeout(err):
			if !x.upload.extendWait(wait) {
				return onTimeout, err
			}
		case err != nil:
			return x.readOutcome(c, err), err
		case slices.Contains(x.t.spec.Retry.Statuses, c.resp.Status):
			return retry.BadStatus, nil
		case c.resp.Status >= 200 || c.resp.Status == http.StatusSwitchingProtocols:
			return retry.Answered, nil
		case x.passInterim(c) != nil:
			return retry.ClientGone, errClientGone
		default:
			c.mustClose = c.mustClose || c.resp.Close
			n++
		}
	}
	return retry.Invalid, errTooManyInterim
}

// readOutcome returns the outcome of an attempt whose response could not be read.
func (x *exchange) readOutcome(c *upConn, err error) retry.Outcome {
	_, isInvalid := errors.AsType[*http1.Error](err)
	switch {
	case isInvalid:
		return retry.Invalid
	case x.attempts.HasResponse():
		return retry.CutOff
	case c.used:
		return retry.Stale
	}
	return retry.Unanswered
}

// drop closes a connection whose exchange has failed.
func (x *exchange) drop(c *upConn, latency time.Duration) {
	_ = c.Close()
	x.upload.stop()
	x.release(c, latency)
}

// release stops counting the request as in flight at an instance.
func (x *exchange) release(c *upConn, latency time.Duration) {
	x.claim.Watch(nil)
	if x.isStream {
		x.isStream = false
		c.inst.streams.Add(-1)
	}
	x.releaseInstance(c.inst, latency)
}

// parkOrClose keeps the connection of a response that was read to its end, if it can take another request.
func (x *exchange) parkOrClose(c *upConn) {
	if c.resp.Close || c.mustClose || c.resp.Body == http1.BodyUntilClose || c.reader.Buffered() > 0 {
		_ = c.Close()
		return
	}
	c.inst.park(c, x.now())
}

// discard throws an answer away. It reads a small one to its end, so that the
// connection can be used again, and closes the connection of a large one.
func (x *exchange) discard(c *upConn) {
	c.inst.stats.count(c.resp.Status, x.now()-x.attemptAt)
	small := c.resp.Body == http1.BodyNone || c.resp.Body == http1.BodyLength && c.resp.Length <= drainLimit
	if small && !c.resp.Close && !c.mustClose {
		_, err := c.reader.CopyBody(io.Discard, c.resp.Body, c.resp.Length, http1.CopyOptions{})
		if err == nil && c.reader.Buffered() == 0 {
			x.release(c, unknownLatency) // an error may come fast
			c.inst.park(c, x.now())
			return
		}
	}
	x.drop(c, unknownLatency)
}
