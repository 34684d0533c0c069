package api

import (
	"context"
	"io"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/httpapi/internal/limits"
	"github.com/pacelinehq/paceline/internal/async"
)

// linger sends the response to a refused request, and lets the client finish its body. Closing a connection with
// unread bytes resets it, and a client that writes its whole body before it reads would never see the response.
func linger(c *Call) {
	r := c.gin.Request
	if r.ContentLength == 0 || r.Context().Err() != nil {
		return
	}
	conn := http.NewResponseController(c.gin.Writer)

	if c.isTurnedAway { // a slow body must not keep its connection open
		_ = conn.SetReadDeadline(time.Now())
		return
	}

	if r.ProtoMajor == 1 {
		_ = conn.Flush()
		body := lingerReader{ctx: c.s.open, body: r.Body, conn: conn, end: time.Now().Add(limits.LingerTimeout)}
		_, _ = io.CopyN(io.Discard, body, limits.LingerBytes)
		return
	}

	// net/http resets an HTTP/2 stream that is still open when its handler returns, and curl drops a response that
	// arrives together with that reset. Reading the body could send "100 Continue" after the response.
	if c.gin.Writer.Status() == http.StatusRequestEntityTooLarge || r.ContentLength > limits.MaxBodyBytes {
		_ = conn.Flush()
		async.Sleep(r.Context(), limits.LingerStream)
	}
}

// lingerReader reads a body until its client pauses for too long, until a time, or until ctx ends.
type lingerReader struct {
	ctx  context.Context
	body io.Reader
	conn *http.ResponseController
	end  time.Time
}

// Read implements [io.Reader].
func (r lingerReader) Read(b []byte) (int, error) {
	wait := min(limits.LingerPause, time.Until(r.end))
	if wait <= 0 || r.ctx.Err() != nil {
		return 0, io.EOF
	}

	if err := r.conn.SetReadDeadline(time.Now().Add(wait)); err != nil { // a recorder in a test has none
		return 0, err
	}
	return r.body.Read(b)
}
