package httpserver

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/routing/http1"
)

const (
	// watchAfter is how long a handler runs before the server watches whether its client is still there.
	watchAfter = 100 * time.Millisecond
	// lingerTimeout is how long the rest of a refused request is read and discarded. Closing at once
	// would send a reset, which may destroy the answer before the client has read it.
	lingerTimeout = 500 * time.Millisecond
	maxFields     = 256
)

// conn is one client's connection.
type conn struct {
	net.Conn
	server *Server
	ctx    context.Context // of all its requests; it ends when the client is gone
	cancel context.CancelFunc
	remote string
	tls    *tls.ConnectionState
	in     *http1.Reader
	head   http1.Request
	header http.Header // of the present answer
	date   date
	// idle is true between two requests. Whoever makes it false decides: the connection's
	// goroutine reads a request, or Shutdown closes the connection.
	idle    atomic.Bool
	watcher watcher
}

func newConn(s *Server, nc net.Conn) *conn {
	limits := http1.Limits{MaxHead: s.cfg.MaxHeadBytes, MaxTarget: s.cfg.MaxHeadBytes, MaxFields: maxFields, RawTarget: true}
	c := &conn{Conn: nc, server: s, remote: nc.RemoteAddr().String(), in: http1.NewReader(nc, limits), header: http.Header{}}
	c.ctx, c.cancel = context.WithCancel(context.WithValue(s.base, http.LocalAddrContextKey, nc.LocalAddr()))
	c.watcher.conn = c
	return c
}

// serve answers one request after the other until the connection ends. A panic ends only the connection.
func (c *conn) serve() {
	defer func() {
		if p := recover(); p != nil && p != http.ErrAbortHandler {
			c.server.cfg.Logger.Error("serving a client panicked", "from", c.remote, "panic", p, "stack", string(debug.Stack()))
		}
	}()
	defer c.watcher.wait()
	defer c.close()
	defer context.AfterFunc(c.server.cut, c.close)()
	defer context.AfterFunc(c.server.stopping, func() {
		if c.idle.Swap(false) {
			c.close()
		}
	})()
	_ = c.SetDeadline(time.Now().Add(c.server.cfg.HeadTimeout)) // if this fails, so does the next read
	if t, is := c.Conn.(*tls.Conn); is {
		if err := t.Handshake(); err != nil {
			c.server.cfg.Logger.Debug("a TLS handshake failed", "from", c.remote, "error", err)
			return
		}
		c.tls = new(t.ConnectionState())
	}
	for c.exchange() && c.awaitRequest() {
		if !bytes.Contains(c.in.Peek(c.in.Buffered()), []byte("\r\n\r\n")) { // else the whole head is there
			_ = c.SetReadDeadline(time.Now().Add(c.server.cfg.HeadTimeout))
		}
	}
}

func (c *conn) close() {
	c.cancel()
	_ = c.Close()
}

// awaitRequest waits for the first bytes of the next request, and reports whether they came.
func (c *conn) awaitRequest() bool {
	until := time.Now().Add(c.server.cfg.IdleTimeout)
	if _ = c.SetReadDeadline(until); c.tls != nil {
		_ = c.SetWriteDeadline(until) // a read may write, to answer a key update
	}
	c.idle.Store(true)
	if c.server.stopping.Err() != nil {
		return false
	}
	c.watcher.wait()
	return c.ctx.Err() == nil && c.in.Await() == nil && c.idle.Swap(false)
}

// exchange reads a request and has it answered. It reports whether another may follow.
func (c *conn) exchange() bool {
	target, err := c.readHead()
	refused, isRefused := errors.AsType[*http1.Error](err)
	if err != nil && !isRefused {
		return false
	}
	now := time.Now()
	_ = c.SetWriteDeadline(now.Add(c.server.cfg.AnswerTimeout))
	if isRefused {
		c.head = http1.Request{Minor: 1, Close: true}
		w := newResponse(c)
		c.server.cfg.Refuse(w, refused.Reason, refused.Status)
		w.finish()
		c.discard(c.Conn, lingerTimeout)
		return false
	}
	w := newResponse(c)
	r := c.request(target, &w.body)
	if r.ContentLength != 0 {
		_ = c.SetReadDeadline(now.Add(c.server.cfg.BodyTimeout))
	}
	c.handle(w, r)
	reusable := w.finish()
	if !w.body.ended.Load() {
		c.discard(c.Conn, lingerTimeout)
	}
	return reusable
}

// readHead reads the head of a request and returns its target.
func (c *conn) readHead() (*url.URL, error) {
	if err := c.in.ReadRequest(&c.head); err != nil {
		return nil, err
	}
	target, err := url.ParseRequestURI(string(c.head.Target))
	if err != nil || c.head.Path == nil {
		return nil, &http1.Error{Status: http.StatusBadRequest, Reason: "the target is not a path"}
	}
	return target, nil
}

// request copies the head that was read into the form that handlers know.
func (c *conn) request(target *url.URL, b *body) *http.Request {
	q := &c.head
	r := http.Request{
		Method: string(q.Method), URL: target, RequestURI: string(q.Target), Host: string(q.Host),
		Proto: [...]string{"HTTP/1.0", "HTTP/1.1"}[q.Minor], ProtoMajor: 1, ProtoMinor: q.Minor, Close: q.Close,
		Header: make(http.Header, len(q.Fields)), Body: b, ContentLength: q.Length, RemoteAddr: c.remote, TLS: c.tls,
	}
	for _, f := range q.Fields {
		if name := http.CanonicalHeaderKey(string(f.Name)); name != "Host" {
			r.Header[name] = append(r.Header[name], string(f.Value))
		}
	}
	if q.Body == http1.BodyChunked {
		r.ContentLength = -1
	}
	return r.WithContext(c.ctx)
}

// handle runs the handler under the watcher.
func (c *conn) handle(w *response, r *http.Request) {
	c.watcher.begin(&w.body)
	defer c.watcher.end()
	c.server.cfg.Handler.ServeHTTP(w, r)
}

// discard reads what the client still sends, until a timeout at most.
func (c *conn) discard(r io.Reader, timeout time.Duration) {
	_ = c.SetReadDeadline(time.Now().Add(timeout))
	_, _ = io.Copy(io.Discard, r)
}

// watcher ends the context of a slow request when its client goes away. That takes a goroutine
// which reads the connection, so quick requests get none. The watcher's read is the wait for the next
// request, which is why nobody has to interrupt it.
type watcher struct {
	conn    *conn
	timer   *time.Timer
	reading sync.WaitGroup

	mu   sync.Mutex
	body *body // of the running handler, until the watcher reads
}

// begin is called before a handler runs.
func (w *watcher) begin(b *body) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.body = b; w.timer == nil {
		w.timer = time.AfterFunc(watchAfter, w.watch)
	} else {
		w.timer.Reset(watchAfter)
	}
}

// end is called after a handler has run. No read begins after it.
func (w *watcher) end() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.body = nil
	w.timer.Stop()
}

// wait returns when the watcher does not read the connection.
func (w *watcher) wait() { w.reading.Wait() }

func (w *watcher) watch() {
	if !w.takeConnection() {
		return
	}
	defer w.reading.Done()
	if w.conn.in.Await() != nil {
		w.conn.cancel()
	}
}

// takeConnection reports whether the watcher may read: a handler runs, and has read its whole body.
func (w *watcher) takeConnection() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.body == nil {
		return false
	}
	if !w.body.ended.Load() {
		w.timer.Reset(watchAfter)
		return false
	}
	w.body = nil
	w.reading.Add(1)
	_ = w.conn.SetReadDeadline(time.Time{})
	return true
}
