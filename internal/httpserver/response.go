package httpserver

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/routing/http1"
)

const (
	// sendAt is how much of an answer's body is gathered before it is sent.
	sendAt = 32 << 10
	// maxUnread is the largest body that the server reads in its handler's place, before it answers.
	// That keeps the connection, frees it for the watcher, and spares a slow sender a reset.
	maxUnread = 256 << 10
)

// buffers holds scratch memory. A stream borrows none between two of its events.
var buffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

// body is the body of a request.
type body struct {
	http1.Body
	conn     *conn
	expected bool        // the client waits for "100 Continue" before it sends the body
	ended    atomic.Bool // all of it was read, so the connection is free for the watcher
}

// Read implements [io.Reader].
func (b *body) Read(p []byte) (int, error) {
	if b.expected {
		b.expected = false
		_, _ = io.WriteString(b.conn, "HTTP/1.1 100 Continue\r\n\r\n") // if this fails, so does the read
	}
	n, err := b.Body.Read(p)
	if err == io.EOF {
		b.ended.Store(true)
	} else if _, refused := errors.AsType[*http1.Error](err); err != nil && !refused {
		b.conn.cancel()
	}
	return n, err
}

// Close implements [io.Closer].
func (*body) Close() error { return nil }

// response is the [http.ResponseWriter] of one request.
type response struct {
	conn *conn
	body body

	status   int
	declared int64 // the handler's Content-Length, or -1
	written  int64
	// head is the status line and the fields until they are sent, and pending the body that was
	// not sent yet. Each is nil when empty.
	head, pending *bytes.Buffer
	bodiless      bool // the request is HEAD
	chunked       bool
	last          bool // the connection ends after this answer
	err           error
}

func newResponse(c *conn) *response {
	clear(c.header)
	w := &response{conn: c, declared: -1, bodiless: string(c.head.Method) == http.MethodHead, last: c.head.Close || c.head.Minor == 0}
	w.body.Body, w.body.conn, w.body.expected = c.in.Body(&c.head), c, c.head.ExpectContinue
	w.body.ended.Store(c.head.Body == http1.BodyNone)
	return w
}

// Header implements [http.ResponseWriter].
func (w *response) Header() http.Header { return w.conn.header }

// WriteHeader implements [http.ResponseWriter]. It sends no interim answers (1xx).
func (w *response) WriteHeader(status int) {
	if w.status != 0 || status < http.StatusOK {
		return
	}
	w.status, w.body.expected = status, false
	w.head = buffers.Get().(*bytes.Buffer)
	b := http1.AppendStatusLine(w.head.AvailableBuffer(), status, []byte(http.StatusText(status)))
	b = http1.AppendField(b, "Date", w.conn.date.of(time.Now()))
	names := slices.AppendSeq(make([]string, 0, 16), maps.Keys(w.conn.header))
	slices.Sort(names)
	for _, name := range names {
		for _, value := range w.conn.header[name] {
			b = w.appendField(b, name, value)
		}
	}
	w.head.Write(b)
}

// appendField appends a field of the handler. It only notes those about framing, which endHead writes.
func (w *response) appendField(b []byte, name, value string) []byte {
	switch name {
	case "Content-Length":
		if length, err := strconv.ParseUint(value, 10, 63); err == nil {
			w.declared = int64(length)
		}
	case "Connection":
		w.last = w.last || value == "close"
	case "Transfer-Encoding":
	default:
		b = http1.AppendField(b, name, value)
		line := b[len(b)-len(name)-len(value)-len(": \r\n") : len(b)-len("\r\n")]
		for i, c := range line {
			if c < ' ' { // a line break in a value would inject another field
				line[i] = ' '
			}
		}
	}
	return b
}

// date is the value of the field Date, which changes once a second.
type date struct {
	second int64
	text   string
}

func (d *date) of(now time.Time) string {
	if d.second != now.Unix() {
		d.second, d.text = now.Unix(), now.UTC().Format(http.TimeFormat)
	}
	return d.text
}

// Write implements [http.ResponseWriter].
func (w *response) Write(p []byte) (n int, err error) {
	w.WriteHeader(http.StatusOK)
	if w.declared >= 0 && w.written+int64(len(p)) > w.declared {
		return 0, http.ErrContentLength
	}
	if w.written += int64(len(p)); w.bodiless || !hasBody(w.status) {
		return len(p), w.err
	}
	for n < len(p) && w.err == nil {
		if w.pending == nil {
			w.pending = buffers.Get().(*bytes.Buffer)
		}
		part := p[n:min(len(p), n+sendAt-w.pending.Len())]
		w.pending.Write(part)
		if n += len(part); w.pending.Len() == sendAt {
			w.send(false)
		}
	}
	return n, w.err
}

func hasBody(status int) bool {
	return status != http.StatusNoContent && status != http.StatusNotModified
}

// Flush implements [http.Flusher].
func (w *response) Flush() { w.send(false) }

// SetReadDeadline serves [http.ResponseController].
func (w *response) SetReadDeadline(t time.Time) error {
	if w.body.ended.Load() {
		return nil // only the watcher reads now, and it must not take a deadline for the client's end
	}
	return w.conn.SetReadDeadline(t)
}

// SetWriteDeadline serves [http.ResponseController].
func (w *response) SetWriteDeadline(t time.Time) error { return w.conn.SetWriteDeadline(t) }

// finish sends the rest of the answer, and reports whether the connection can carry another.
func (w *response) finish() bool {
	w.send(true)
	short := w.written < w.declared && !w.bodiless && hasBody(w.status)
	return w.err == nil && !w.last && !short
}

// send writes what was gathered, in one piece. final says that the handler has returned.
func (w *response) send(final bool) {
	w.WriteHeader(http.StatusOK)
	out := w.head
	if out != nil {
		w.endHead(final)
	} else {
		out = buffers.Get().(*bytes.Buffer)
	}
	if data := w.pending; data != nil {
		if w.chunked {
			_, _ = fmt.Fprintf(out, "%x\r\n", data.Len())
			data.WriteString("\r\n")
		}
		out.Write(data.Bytes())
		release(data)
	}
	if w.chunked && final {
		out.WriteString("0\r\n\r\n")
	}
	if w.err == nil && out.Len() > 0 {
		if _, w.err = w.conn.Write(out.Bytes()); w.err != nil {
			w.conn.cancel()
		}
	}
	release(out)
	w.head, w.pending = nil, nil
}

// endHead adds the fields that say where the body ends, and whether the connection goes on.
func (w *response) endHead(final bool) {
	if final && w.declared < 0 && (w.written > 0 || !w.bodiless) {
		w.declared = w.written
	}
	switch {
	case !hasBody(w.status):
	case w.declared >= 0:
		w.head.Write(append(strconv.AppendInt(append(w.head.AvailableBuffer(), "Content-Length: "...), w.declared, 10), "\r\n"...))
	case !w.bodiless && w.conn.head.Minor == 1: // for HTTP/1.0 the end of the connection says it
		w.chunked = true
		w.head.WriteString("Transfer-Encoding: chunked\r\n")
	}
	if q := &w.conn.head; !w.body.ended.Load() && q.Body == http1.BodyLength && q.Length <= maxUnread && !q.ExpectContinue {
		w.conn.discard(&w.body, w.conn.server.cfg.BodyTimeout)
	}
	if w.last = w.last || !w.body.ended.Load() || w.conn.server.stopping.Err() != nil; w.last {
		w.head.WriteString("Connection: close\r\n")
	}
	w.head.WriteString("\r\n")
}

func release(b *bytes.Buffer) {
	b.Reset()
	buffers.Put(b)
}
