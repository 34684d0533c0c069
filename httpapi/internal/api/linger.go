package api

import (
	"errors"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/httpapi/internal/limits"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/sys/linger"
)

// finishBody lets the client finish a body that its handler has not read, so that the client sees the response.
func finishBody(c *Call, body *linger.Body) {
	r, status := c.gin.Request, c.gin.Writer.Status()
	if !body.IsUnread() || r.Context().Err() != nil || status == http.StatusSwitchingProtocols {
		return
	}
	conn := http.NewResponseController(c.gin.Writer)

	switch {
	case c.isTurnedAway: // a slow body must not keep its connection open
		_ = conn.SetReadDeadline(time.Now())

	case r.ProtoMajor == 1:
		// If a response precedes "100 Continue", net/http closes the body, and later the connection. But a client
		// need not wait for that message.
		err := body.Discard(c.s.open)
		if errors.Is(err, http.ErrBodyReadAfterClose) && connOf(c) != nil {
			_ = body.DiscardFrom(c.s.open, connOf(c))
		}

	case status == http.StatusRequestEntityTooLarge, r.ContentLength > limits.MaxBodyBytes, r.ContentLength < 0 && status >= http.StatusBadRequest:
		// net/http resets an HTTP/2 stream that is still open when its handler returns, and curl drops a response that
		// arrives together with that reset. Reading the body could send "100 Continue" after the response.
		_ = conn.Flush()
		async.Sleep(r.Context(), limits.LingerStream)
	}
}
