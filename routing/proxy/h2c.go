package proxy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"net/http/httptrace"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/http1"
)

// An exchange speaks HTTP/1.1 to every instance. For an instance that speaks h2c, its connection is a
// pipe in memory, and a call translates between that pipe and one stream of HTTP/2. So header filters,
// timeouts, retries, probes and counters are the same for both protocols.
//
//	client ◄──► exchange ◄── pipe, HTTP/1.1 ──► h2cCall ◄── stream, HTTP/2 ──► instance

// maxResends bounds how often a call is sent again after an instance has declined its stream.
const maxResends = 2

// h2cInstance describes where a call goes.
type h2cInstance struct {
	Addr string
	Pool *h2cPool
	// Dial opens a TCP connection to Addr.
	Dial func(context.Context) (net.Conn, error)
	// Works is called with the time at which a long gRPC stream has brought a message.
	Works func(now time.Duration)

	// Life ends all calls and connections.
	Life  context.Context
	Clock clock
	// WriteTimeout bounds each pause in writing to a connection.
	WriteTimeout time.Duration
	// IsOwner is set if the request is routed by shard. LateRefusal is then how long the head of a gRPC response
	// waits for trailers that make it a refusal.
	IsOwner     bool
	LateRefusal time.Duration
}

// h2cCall is one request to an instance that speaks h2c. As a [net.Conn] it is the exchange's end of the pipe.
type h2cCall struct {
	net.Conn
	far    net.Conn // the call's own end
	cancel context.CancelFunc

	to h2cInstance

	failure atomic.Pointer[h2cFailure] // set before the pipe ends without a response
	// response is set before its head is written to the pipe. Its trailers are there when the end of its body is.
	response *http.Response

	stream *ownerStream // set with response, if that is an owner's and of gRPC
}

// h2cFailure is why a call has got no response.
type h2cFailure struct {
	err         error
	unprocessed bool // the instance certainly has not acted on the request
	unsendable  bool // the request itself is at fault
}

// startCall reserves a stream, and returns a call that waits for its request. isNew reports whether it has opened a
// connection. The call is cancelled when the client's context ends. The caller must close it.
func startCall(client context.Context, to h2cInstance) (call *h2cCall, isNew bool, err error) {
	call = &h2cCall{to: to}
	hc, isNew, err := call.to.reserveStream()
	if err != nil {
		return nil, false, err
	}

	call.Conn, call.far = net.Pipe()
	ctx, cancel := context.WithCancel(to.Life)
	call.cancel = cancel
	stopWatching := context.AfterFunc(client, cancel)
	go func() {
		defer stopWatching()
		call.run(ctx, hc)
	}()
	return call, isNew, nil
}

// Failure returns why the pipe has ended without a response, or nil if that is not known.
func (c *h2cCall) Failure() *h2cFailure { return c.failure.Load() }

// connectH2C returns a connection for one attempt, or else releases the instance, as [picker.connectTo] does.
func (x *exchange) connectH2C() (*upConn, error) {
	e, i, timeout := x.p.env, x.up.instance, x.t.spec.Timeouts.Connect.Std()
	client := context.Background()
	if s, ok := x.to.(*h2stream); ok { // a cancelled call is cancelled at the instance, too
		client = s.r.Context()
	}

	call, isNew, err := startCall(client, h2cInstance{
		Addr: i.addr, Pool: &i.h2c, Works: i.noteCompleted,
		Dial: func(ctx context.Context) (net.Conn, error) { return i.dial(ctx, e.clock, i.addr, timeout) },
		Life: e.life, Clock: e.clock, WriteTimeout: e.timing.stuck,
		IsOwner: x.attempts.isSharded, LateRefusal: e.timing.lateRefusal,
	})
	if err != nil {
		x.t.release(i, x.now(), unknownLatency)
		return nil, err
	}
	if isNew {
		x.t.paused.signal(math.MaxInt)
	}

	c := &upConn{timedConn: timedConn{Conn: call, clk: e.clock}, inst: i, call: call, mustClose: true}
	c.reader = http1.NewReader(call, responseLimits())
	i.dialled.add(c, math.MaxInt)
	return c, nil
}

// speaksH2C reports whether the service's instances get HTTP/2.
func (t *target) speaksH2C() bool { return t.spec.InstanceProtocol == fsm.InstanceH2C }

// Close implements [net.Conn]. It resets the stream, unless that has ended.
func (c *h2cCall) Close() error {
	c.cancel()
	return c.Conn.Close()
}

// run reads the request from the pipe and writes the response to it. The pipe ends in any case, so
// that a response that has broken off lacks its end there, too.
func (c *h2cCall) run(ctx context.Context, hc *h2cConn) {
	var receiving sync.WaitGroup
	defer func() {
		c.cancel()
		_ = c.far.Close()
		receiving.Wait()
		if hc != nil {
			c.to.Pool.release(hc, c.to.Clock.now())
		}
	}()

	limits := requestLimits()
	limits.MaxHead, limits.MaxFields = 2*limits.MaxHead, 2*limits.MaxFields // with the proxy's own fields
	reader := http1.NewReader(c.far, limits)
	var head http1.Request
	req, err := readH2CRequest(reader, &head, c.to.Addr)
	if err != nil {
		hc.Release()
		isMalformed := ctx.Err() == nil // else the exchange has closed the pipe
		c.failure.Store(&h2cFailure{err: err, unsendable: isMalformed})
		return
	}

	var body *resendableBody
	if req.ContentLength != 0 {
		body = newResendableBody(ctx)
		receiving.Go(func() { body.receive(reader, &head) })
	}
	if head.ExpectContinue {
		_, _ = io.WriteString(c.far, "HTTP/1.1 100 Continue\r\n\r\n") // an ended pipe also cancels ctx
	}

	var resp *http.Response
	resp, hc = c.roundTrip(ctx, hc, req, body)
	if resp != nil {
		c.response = resp
		if isGRPC(resp.Header.Get("Content-Type")) {
			resp.Body = &streamBody{ReadCloser: resp.Body, call: c, since: c.to.Clock.now()}
			if c.to.IsOwner {
				awaitRefusal(resp, c.to.LateRefusal)
				c.stream = newOwnerStream(resp, c.cancel)
			}
		}
		_ = writeH2CResponse(c.far, resp) // the exchange sees the error as an early end of the pipe
		c.cancel()
		_ = resp.Body.Close()
	}
}

// roundTrip sends the request until the instance accepts its stream. It returns the response, or nil after
// storing the failure, and the connection that the call holds now, if any.
func (c *h2cCall) roundTrip(ctx context.Context, hc *h2cConn, req *http.Request, body *resendableBody) (*http.Response, *h2cConn) {
	for resends := 0; ; resends++ {
		var isSent atomic.Bool
		trace := &httptrace.ClientTrace{WroteHeaders: func() { isSent.Store(true) }}
		try := req.WithContext(httptrace.WithClientTrace(ctx, trace))
		if body != nil {
			try.Body = body.open()
		}

		resp, err := hc.RoundTrip(try)
		if err == nil {
			return resp, hc
		}
		unprocessed := ctx.Err() == nil && (!isSent.Load() || isDeclined(err))
		if !unprocessed || resends == maxResends || !body.rewind() {
			failure := &h2cFailure{err: err, unprocessed: unprocessed}
			if unprocessed && !isSent.Load() {
				failure = unsentFailure(hc, err)
			}
			c.failure.Store(failure)
			return nil, hc
		}

		c.to.Pool.release(hc, c.to.Clock.now())
		hc, _, err = c.to.reserveStream()
		if err != nil {
			c.failure.Store(&h2cFailure{err: err, unprocessed: true})
			return nil, nil
		}
	}
}

// errClosedEarly is what an instance that speaks only HTTP/1.1 causes, if it is quick to refuse the preface.
var errClosedEarly = errors.New("the connection was closed before the request was sent")

// unsentFailure says why the head of a request was not written. The request is at fault if the connection would
// accept another one. Available alone does not show that: it is positive for a connection that closed unused.
func unsentFailure(hc *h2cConn, err error) *h2cFailure {
	isAvailable := hc.Available() > 0
	if hc.Err() != nil {
		return &h2cFailure{err: fmt.Errorf("%w: %w", errClosedEarly, err), unprocessed: true}
	}
	return &h2cFailure{err: err, unprocessed: true, unsendable: isAvailable}
}

// streamError has the fields of net/http's error for a reset stream, which [errors.As] converts to it.
type streamError struct {
	StreamID uint32
	Code     uint32
	Cause    error
}

// Error implements error.
func (streamError) Error() string { return "the stream was reset" }

const (
	codeRefusedStream = 7
	// aboveLastStream is net/http's error for a stream above the last one that a GOAWAY names. The value is not
	// exported. If a later Go rewords it, such calls fail instead of being sent again, and a test says so.
	aboveLastStream = "http2: Transport received Server's graceful shutdown GOAWAY"
)

// isStreamReset reports whether an error means that the instance has reset the stream.
func isStreamReset(err error) bool {
	_, is := errors.AsType[streamError](err)
	return is
}

// isDeclined reports whether an instance has guaranteed that it did not process a stream (RFC 9113, 8.7).
func isDeclined(err error) bool {
	if reset, ok := errors.AsType[streamError](err); ok {
		return reset.Code == codeRefusedStream
	}
	return err.Error() == aboveLastStream
}

// exchangeH2CHeads is exchangeHeads for a call, which may send for ever before it gets a response.
func (x *exchange) exchangeH2CHeads(c *upConn) (outcome, error) {
	unwatch := x.closeWhenInternal(x.w.visit.t, c)
	o, err := x.exchangeHeads(c)
	isClosed := !unwatch()
	switch {
	case isClosed:
		return clientGone, errClientGone
	case err != nil:
		return x.h2cOutcome(c.call, o, err)
	}
	return o, nil
}

// h2cOutcome returns the outcome of an attempt whose pipe has ended without a response, and its true error.
func (x *exchange) h2cOutcome(call *h2cCall, o outcome, err error) (outcome, error) {
	f := call.Failure()
	switch {
	case x.to.hasLeft():
		return clientGone, errClientGone
	case f == nil || (o != unanswered && o != cutOff):
		return o, err
	case f.unsendable:
		return unsendable, f.err
	case f.unprocessed && isBodyKept(x.req):
		return dialOutcome(f.err), f.err
	case f.unprocessed && x.attempts.isSharded && dialOutcome(f.err) == refused:
		return refused, f.err
	}

	if isStreamReset(f.err) {
		return streamReset, f.err
	}
	return unanswered, f.err
}

// isGRPC reports whether a Content-Type is that of gRPC, with any encoding.
func isGRPC[S string | []byte](contentType S) bool {
	const grpc = "application/grpc"
	return len(contentType) >= len(grpc) && string(contentType[:len(grpc)]) == grpc
}

// isGRPCCall reports whether the request is a call of gRPC to an instance that speaks h2c. Its
// streams may be quiet for as long as a tunnel.
func (x *exchange) isGRPCCall() bool {
	return x.t.speaksH2C() && isGRPC(http1.Lookup(x.req.Fields, "Content-Type"))
}
