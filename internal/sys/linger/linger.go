// Package linger lets a client of net/http finish a body that the handler has not read.
//
// Closing a connection with unread bytes resets it, and a client that writes its whole body before it reads would never
// see the response. net/http discards at most 256 KiB by itself, so a server uses [Handler], or calls [Watch] before
// each handler and [Body.Discard] after it.
package linger

import (
	"context"
	"io"
	"net/http"
	"sync/atomic"
	"time"
)

// The bounds of discarding one body.
const (
	maxBytes = 64 << 20
	maxTime  = 30 * time.Second
	maxPause = 2 * time.Second // also the longest delay of a shutdown
)

// Handler returns a handler that discards what next has left of a body of HTTP/1.
func Handler(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body := Watch(w, r)
		next.ServeHTTP(w, r)

		mayBeHijacked := r.Header.Get("Upgrade") != ""
		if r.ProtoMajor == 1 && !mayBeHijacked {
			_ = body.Discard(r.Context()) // after an error, the server closes the connection
		}
	})
}

// Body is the body of a request, which notes whether it was read to its end. A nil Body stands for a request without one.
type Body struct {
	body    io.Reader
	conn    http.ResponseController
	isEnded atomic.Bool // a reverse proxy reads on another goroutine
}

// Watch replaces the body of a request, and returns it. The body stays readable after the response has begun.
func Watch(w http.ResponseWriter, r *http.Request) *Body {
	if r.ContentLength == 0 {
		return nil
	}

	b := &Body{body: r.Body, conn: *http.NewResponseController(w)}
	r.Body = b
	_ = b.conn.EnableFullDuplex() // or the first flush would close the body; a recorder in a test has no such mode

	// In that mode, net/http would take what follows a malformed trailer for the next request.
	if r.ProtoMajor == 1 && r.ContentLength < 0 {
		w.Header().Set("Connection", "close")
	}
	return b
}

// Read implements [io.Reader].
func (b *Body) Read(p []byte) (int, error) {
	n, err := b.body.Read(p)
	if err == io.EOF {
		b.isEnded.Store(true)
	}
	return n, err
}

// Close does nothing, so that the rest can be discarded. The server closes the body after its handler.
func (*Body) Close() error { return nil }

// IsUnread reports whether the client may still be sending.
func (b *Body) IsUnread() bool { return b != nil && !b.isEnded.Load() }

// Discard sends the response, and reads the rest of the body, within bounds and until ctx ends.
func (b *Body) Discard(ctx context.Context) error {
	if !b.IsUnread() {
		return nil
	}
	if err := b.conn.Flush(); err != nil {
		return err
	}
	return b.DiscardFrom(ctx, b.body)
}

// DiscardFrom reads from the body's connection until the client pauses, within the same bounds.
func (b *Body) DiscardFrom(ctx context.Context, conn io.Reader) error {
	rest := boundedReader{ctx: ctx, from: conn, conn: &b.conn, end: time.Now().Add(maxTime)}
	_, err := io.Copy(io.Discard, io.LimitReader(rest, maxBytes))
	return err
}

// boundedReader reads until its client pauses for too long, until a time, or until ctx ends.
type boundedReader struct {
	ctx  context.Context
	from io.Reader
	conn *http.ResponseController
	end  time.Time
}

// Read implements [io.Reader].
func (r boundedReader) Read(p []byte) (int, error) {
	wait := min(maxPause, time.Until(r.end))
	if wait <= 0 || r.ctx.Err() != nil {
		_ = r.conn.SetReadDeadline(time.Now()) // or net/http would go on discarding
		return 0, io.EOF
	}

	if err := r.conn.SetReadDeadline(time.Now().Add(wait)); err != nil { // a recorder in a test has none
		return 0, err
	}
	return r.from.Read(p)
}
