package proxy

import (
	"io"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

// linger discards the rest of a refused request, within bounds. Closing a connection with unread bytes
// resets it, and a client that writes its whole body before it reads would never see the response.
func (c *conn) linger() {
	if half, ok := c.Conn.(closeWriter); ok {
		_ = half.CloseWrite()
	}

	c.lingering.Store(true)
	end := c.now() + c.p.timing.linger
	c.ForgetReadDeadline()
	_, _ = io.CopyN(io.Discard, lingerReader{c, end}, lingerBytes)
}

// lingerReader reads from a client until it pauses for too long, or until a time.
type lingerReader struct {
	c   *conn
	end time.Duration
}

// Read implements [io.Reader].
func (r lingerReader) Read(b []byte) (int, error) {
	now := r.c.now()
	if now >= r.end {
		return 0, io.EOF
	}

	r.c.ReadIn(now, min(r.c.p.timing.lingerPause, r.end-now))
	return r.c.Conn.Read(b)
}

// linger gives a refused client a moment to end its side of the stream. net/http resets a stream that is
// still open when its handler returns, and curl drops a response that arrives together with that reset.
func (s *h2stream) linger(wait time.Duration) {
	if !s.refused || s.r.ContentLength == 0 || s.bodyEnded {
		return
	}
	if s.ctl.Flush() != nil {
		return
	}

	// A deadline of the stream that expires meanwhile would reset it.
	_ = s.ctl.SetWriteDeadline(time.Now().Add(wait + answerTimeout))
	if s.interrupted { // so its end cannot be seen
		async.Sleep(s.r.Context(), wait)
		return
	}
	_ = s.ctl.SetReadDeadline(time.Now().Add(wait))
	_, _ = io.CopyN(io.Discard, s.r.Body, lingerBytes)
}
