// Package h2c sends requests to instances that speak HTTP/2 without TLS, including gRPC.
//
// The proxy speaks HTTP/1.1 to every instance. Here its connection is a pipe in memory, and a [Call] translates between
// that pipe and one stream. So header filters, timeouts, retries, probes and counters are the same for both protocols.
//
//	client ◄──► exchange ◄── pipe, HTTP/1.1 ──► Call ◄── stream, HTTP/2 ──► instance
package h2c

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/header"
	"github.com/pacelinehq/paceline/routing/internal/timed"
)

// maxResends bounds how often a call is sent again after an instance has declined its stream.
const maxResends = 2

// Instance describes where a call goes.
type Instance struct {
	Addr string
	Pool *Pool
	// Dial opens a TCP connection to Addr.
	Dial func(context.Context) (net.Conn, error)
	// Works is called with the time at which a long gRPC stream has brought a message.
	Works func(now time.Duration)

	// Life ends all calls and connections.
	Life  context.Context
	Clock timed.Clock
	// WriteTimeout bounds each pause in writing to a connection.
	WriteTimeout time.Duration
	// IsOwner is set if the request is routed by shard. LateRefusal is then how long the head of a gRPC response
	// waits for trailers that make it a refusal.
	IsOwner     bool
	LateRefusal time.Duration
}

// Call is one request to an instance that speaks h2c. As a [net.Conn] it is the exchange's end of the pipe.
type Call struct {
	net.Conn
	far    net.Conn // the call's own end
	cancel context.CancelFunc

	to Instance

	failure atomic.Pointer[Failure] // set before the pipe ends without a response
	// response is set before its head is written to the pipe. Its trailers are there when the end of its body is.
	response *http.Response

	stream *ownerStream // set with response, if that is an owner's and of gRPC
}

// Failure is why a call has got no response.
type Failure struct {
	Err         error
	Unprocessed bool // the instance certainly has not acted on the request
	Unsendable  bool // the request itself is at fault
}

// Start reserves a stream, and returns a call that waits for its request. isNew reports whether it has opened a
// connection. The call is cancelled when the client's context ends. The caller must close it.
func Start(client context.Context, to Instance) (call *Call, isNew bool, err error) {
	call = &Call{to: to}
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
func (c *Call) Failure() *Failure { return c.failure.Load() }

// Close implements [net.Conn]. It resets the stream, unless that has ended.
func (c *Call) Close() error {
	c.cancel()
	return c.Conn.Close()
}

// run reads the request from the pipe and writes the response to it. The pipe ends in any case, so
// that a response that has broken off lacks its end there, too.
func (c *Call) run(ctx context.Context, hc *conn) {
	var receiving sync.WaitGroup
	defer func() {
		c.cancel()
		_ = c.far.Close()
		receiving.Wait()
		if hc != nil {
			c.to.Pool.release(hc, c.to.Clock.Now())
		}
	}()

	limits := header.RequestLimits()
	limits.MaxHead, limits.MaxFields = 2*limits.MaxHead, 2*limits.MaxFields // with the proxy's own fields
	reader := http1.NewReader(c.far, limits)
	var head http1.Request
	req, err := readRequest(reader, &head, c.to.Addr)
	if err != nil {
		hc.Release()
		isMalformed := ctx.Err() == nil // else the exchange has closed the pipe
		c.failure.Store(&Failure{Err: err, Unsendable: isMalformed})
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
		if header.IsGRPC(resp.Header.Get("Content-Type")) {
			resp.Body = &streamBody{ReadCloser: resp.Body, call: c, since: c.to.Clock.Now()}
			if c.to.IsOwner {
				awaitRefusal(resp, c.to.LateRefusal)
				c.stream = newOwnerStream(resp, c.cancel)
			}
		}
		_ = writeResponse(c.far, resp) // the exchange sees the error as an early end of the pipe
		c.cancel()
		_ = resp.Body.Close()
	}
}

// roundTrip sends the request until the instance accepts its stream. It returns the response, or nil after
// storing the failure, and the connection that the call holds now, if any.
func (c *Call) roundTrip(ctx context.Context, hc *conn, req *http.Request, body *resendableBody) (*http.Response, *conn) {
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
			failure := &Failure{Err: err, Unprocessed: unprocessed}
			if unprocessed && !isSent.Load() {
				failure = unsentFailure(hc, err)
			}
			c.failure.Store(failure)
			return nil, hc
		}

		c.to.Pool.release(hc, c.to.Clock.Now())
		hc, _, err = c.to.reserveStream()
		if err != nil {
			c.failure.Store(&Failure{Err: err, Unprocessed: true})
			return nil, nil
		}
	}
}

// ErrClosedEarly is the error at an instance that speaks only HTTP/1.1, and is quick to refuse the preface.
var ErrClosedEarly = errors.New("the connection was closed before the request was sent")

// unsentFailure returns why the head of a request was not written. The request is at fault if the connection would
// accept another one. Available alone does not show that: it is positive for a connection that closed unused.
func unsentFailure(hc *conn, err error) *Failure {
	isAvailable := hc.Available() > 0
	if hc.Err() != nil {
		return &Failure{Err: fmt.Errorf("%w: %w", ErrClosedEarly, err), Unprocessed: true}
	}
	return &Failure{Err: err, Unprocessed: true, Unsendable: isAvailable}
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
	// exported. If a later Go rewords it, such calls fail instead of being sent again, and a test fails.
	aboveLastStream = "http2: Transport received Server's graceful shutdown GOAWAY"
)

// IsStreamReset reports whether an error means that the instance has reset the stream.
func IsStreamReset(err error) bool {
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
