package proxy

import (
	"cmp"
	"errors"
	"io"
	"math"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/problem"
	"github.com/pacelinehq/paceline/routing/internal/retry"
	"github.com/pacelinehq/paceline/routing/internal/spool"
	"github.com/pacelinehq/paceline/routing/internal/throttle"
)

// BufferConfig says where the proxy keeps request bodies for services with bufferRequests or routeByShard: Dir, MaxMiB and
// FreeBytes. The zero value is valid.
type BufferConfig = spool.Config

// defaultBufferedBodyMiB bounds a buffered body if the service has no limits.maxBodyMiB.
const defaultBufferedBodyMiB = 100

// receiveBody reads a body that is kept or buffered. Any other is streamed during an attempt.
func (x *exchange) receiveBody() (err error) {
	switch {
	case x.req.Body == http1.BodyNone:
	case x.mustBuffer():
		err = x.bufferBody(math.MaxInt64)
	case retry.IsBodyKept(x.req):
		x.w.body, err = x.to.readSmall(x.req.Length)
	}
	return err
}

// mustBuffer reports whether the body is to be spooled before an instance is chosen. A small one of
// a known length is kept in any case.
func (x *exchange) mustBuffer() bool {
	return x.t.spec.BufferRequests && !retry.IsBodyKept(x.req)
}

// bufferBody receives the whole body into x.spool, and turns the request into one with a Content-Length. The
// service's limit applies if it is below most.
func (x *exchange) bufferBody(most int64) error {
	x.spool = x.newSpool()
	limit := min(most, int64(min(cmp.Or(x.t.spec.Limits.MaxBodyMiB, defaultBufferedBodyMiB), x.p.spools.ShareMiB()))<<20)
	if x.req.Length > limit {
		return errBodyTooLarge()
	}

	err := x.to.receiveBody(x.spool, x.req, limit)
	if err != nil {
		x.spool.Close() // now, because the response may wait for the client
		return err
	}

	x.req.Body, x.req.Length, x.req.ExpectContinue = http1.BodyLength, x.spool.Size(), false
	for k := range x.req.Fields {
		f := &x.req.Fields[k]
		f.Hop = f.Hop || http1.EqualName(f.Name, "Expect")
	}
	x.w.body = x.spool.Memory()
	x.isBuffered = true

	x.attempts = retry.New(x.req)
	x.ask.Now = x.now()
	x.use(x.newest()) // instances have come and gone meanwhile
	return nil
}

func (x *exchange) closeSpool() {
	if x.isBuffered {
		x.spool.Close()
	}
}

func (x *exchange) newSpool() *spool.Body {
	return x.p.spools.Open(x.t.group, throttle.ClientKey(x.client), x.claim, x.t.spec.Timeouts.Stall.Std())
}

// spooledBody is the [bodySource] of a body that has arrived.
type spooledBody struct {
	body      *spool.Body
	mayResend bool // the owner of a shard may refuse the request
}

// sendBody implements [bodySource]. Unless the body may be sent again, its space is free before the response has ended.
func (s spooledBody) sendBody(to bodySink, _ *http1.Request, stall time.Duration, _ int64) (n int64, gone bool, err error) {
	if !s.mayResend {
		defer s.body.Close()
	}

	n, err = s.body.WriteTo(writerFunc(func(p []byte) (int, error) {
		to.moves(stall)
		return to.writer().Write(p)
	}))
	_, gone = errors.AsType[*spool.Error](err)
	return n, gone, err
}

// interruptBody implements [bodySource]. A file never keeps its reader waiting.
func (spooledBody) interruptBody() {}

func errBodyTooLarge() error {
	return &http1.Error{Status: http.StatusRequestEntityTooLarge, Reason: "the request body is too large to be buffered; see the service's limits.maxBodyMiB"}
}

// bodySource returns where a body that is not kept comes from.
func (x *exchange) bodySource() bodySource {
	if x.isBuffered {
		return spooledBody{body: x.spool, mayResend: x.attempts.IsSharded}
	}

	if x.bodyCopy == nil && x.mayCopyBody() {
		x.bodyCopy = x.startBodyCopy()
	}
	if x.bodyCopy != nil {
		return x.bodyCopy
	}
	return x.to
}

// maxBodyBytes bounds a streamed body; 0 is no bound.
func (x *exchange) maxBodyBytes() int64 { return int64(x.t.spec.Limits.MaxBodyMiB) << 20 }

// replySpoolError answers a request whose body this node cannot keep.
func (x *exchange) replySpoolError(failure *spool.Error) bool {
	x.err = failure
	message, cause := failure.Error(), problem.CauseDisk
	if errors.Is(failure.Err, spool.ErrFull) || errors.Is(failure.Err, spool.ErrNoFile) {
		cause = problem.CauseConnectionLimit
	} else if !errors.Is(failure.Err, spool.ErrDiskLow) { // it may name a path
		x.p.log.Warn("cannot buffer a request body", "group", x.t.group, "err", failure.Err)
		message = "cannot buffer the request body: see the node's log"
	}
	return x.replyError(problem.Response{
		Status: http.StatusServiceUnavailable, Code: "exhausted", Cause: cause, Message: message, RetryAfter: time.Second, Close: true,
	})
}

// receiveBody implements [downstream]. Trailers are dropped: a body with a length has none.
func (c *conn) receiveBody(to *spool.Body, req *http1.Request, limit int64) error {
	if req.ExpectContinue {
		c.WriteIn(c.now(), to.Stall())
		_, err := io.WriteString(c.Conn, "HTTP/1.1 100 Continue\r\n\r\n")
		if err != nil {
			return err
		}
	}

	c.phase, c.spooling = phaseBody, to
	_, err := c.w.reader.CopyBody(to, req.Body, req.Length, http1.CopyOptions{MaxBytes: limit})
	c.spooling = nil
	return err
}

// receiveBody implements [downstream].
func (s *h2stream) receiveBody(to *spool.Body, _ *http1.Request, limit int64) error {
	buf := make([]byte, 16<<10)
	for {
		_ = s.ctl.SetReadDeadline(time.Now().Add(to.TimeLeft()))
		n, readErr := s.r.Body.Read(buf)
		limit -= int64(n)
		if limit < 0 {
			return errBodyTooLarge()
		}

		_, err := to.Write(buf[:n])
		if err != nil || readErr == io.EOF {
			return err
		}
		if readErr != nil {
			return readErr
		}
	}
}
