package proxy

import (
	"io"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/routing/http1"
)

// bodySource is where an upload gets its body: a [downstream], whose methods these are, a [spool.Body] or a [bodyCopy].
type bodySource interface {
	sendBody(to bodySink, req *http1.Request, stall time.Duration, limit int64) (n int64, gone bool, err error)
	interruptBody()
}

// bodySink is where a body is sent: the connection to an instance, or a [bodyCopy].
type bodySink interface {
	writer() io.Writer
	// moves is called for each part of the body, which may stall for so long.
	moves(stall time.Duration)
}

// writer implements [bodySink]. It is the bare connection, to which the kernel can splice.
func (c *upConn) writer() io.Writer { return c.Conn }

// upload sends a large body while the proxy already waits for the answer: an instance may
// refuse the body before it has read all of it. A nil upload has nothing to send.
type upload struct {
	from bodySource
	to   *upConn
	done chan struct{}
	n    int64
	err  error
	// gone says that the client's side failed, and not because the upload was
	// interrupted.
	gone        bool
	interrupted atomic.Bool
}

// startUpload begins to send the body to the instance. The reader of the
// client's connection belongs to the upload until stop has returned.
func startUpload(from bodySource, to *upConn, req *http1.Request, stall time.Duration, limit int64) *upload {
	u := &upload{from: from, to: to, done: make(chan struct{})}
	go func() {
		defer close(u.done)
		n, gone, err := from.sendBody(to, req, stall, limit)
		u.n, u.gone, u.err = n, gone && !u.interrupted.Load(), err
		if u.gone {
			// The instance must not take a part of the body for the whole,
			// and whoever waits for its answer need not wait any longer.
			_ = to.Close()
		}
	}()
	return u
}

// extendWait reports whether a part of the body was sent during the wait for the
// answer. The wait then begins anew: an instance that still reads is not slow.
func (u *upload) extendWait(wait time.Duration) bool {
	if u == nil {
		return false
	}
	now := u.to.Clock.Now()
	left := time.Duration(u.to.moved.Load()) + wait - now
	if left > 0 {
		u.to.ForgetReadDeadline()
		u.to.ReadIn(now, left)
	}
	return left > 0
}

// ended reports whether the upload is over, with or without an error.
func (u *upload) ended() bool {
	select {
	case <-u.done:
		return true
	default:
		return false
	}
}

// stop ends an upload that is under way and waits for its goroutine. It closes the
// instance's connection, which the upload may be blocked on.
func (u *upload) stop() {
	if u != nil && !u.ended() {
		u.interrupted.Store(true)
		u.from.interruptBody()
		_ = u.to.Close()
		<-u.done
	}
}

// readerFree returns a channel that is closed when the body is no longer read from the client. A copy goes on reading
// after its upload has failed.
func (u *upload) readerFree() <-chan struct{} {
	if b, isCopied := u.from.(*bodyCopy); isCopied {
		return b.received
	}
	return u.done
}

// stopReading is stop, and also ends a copy. No other attempt can follow.
func (u *upload) stopReading() {
	if u == nil {
		return
	}

	u.stop()
	if b, isCopied := u.from.(*bodyCopy); isCopied {
		b.close()
	}
}

// finish reports whether the whole body was sent. Once an answer has begun, it waits
// a moment for the rest, so that the connections can be used again.
func (u *upload) finish() bool {
	if u == nil {
		return true
	}
	from := u.from
	if b, isCopied := from.(*bodyCopy); isCopied {
		from = b.from
	}
	_, isStream := from.(*h2stream)
	hasNothingToReuse := isStream && u.to.call != nil
	if resp := &u.to.resp; resp.Status < 300 && !resp.Close && !hasNothingToReuse && !u.ended() {
		select {
		case <-u.done:
		case <-time.After(uploadGrace):
		}
	}
	return u.ended() && u.err == nil
}
