package httpapi

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"math"
	"net/http"
	"net/url"
	"runtime/debug"
	"strconv"
	"sync"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/fairlimit"
)

// call is one request on its way through the API.
type call struct {
	s         *Server
	gin       *gin.Context
	route     *route
	ctx       context.Context
	requestID string
	caller    *fsm.Token // whose rights count; of no role on public routes
	query     url.Values // nil when there is none
	level     int        // the client's feature level; 0 on routes without a JSON body
	// params replaces the parameters of the path while one description of many is read.
	params map[string]string

	// complete says that a leader has confirmed the state that the request looks
	// at: what is not there does not exist.
	complete bool
	// hasLiveData says that the response can differ from an earlier one with the same revision.
	hasLiveData bool
	// replayed says that the log knew the write already. The row as it is now may have changes that the client has not seen.
	replayed bool
	// warning and passwordsWarning go with the response if the write succeeds.
	warning, passwordsWarning string

	// callerInstance is the instance whose token the request has; nil for other callers.
	callerInstance *fsm.Instance
	// holder is whom the request's connection and waits are charged to; zero until the caller is known.
	holder fairlimit.Holder
	// releaseConn ends the request's hold on its connection; nil if it has none.
	releaseConn func()
	// isTurnedAway says that the caller has too many connections.
	isTurnedAway bool
	// contact ends when the node has lost the cluster; nil until the request blocks.
	contact context.Context

	// lastRead is the state that the request has read last; nil before its first read.
	lastRead *fsm.State

	index  uint64        // that the answer reflects; 0 for the present one
	stale  time.Duration // age of that state; ageless if nobody can say
	waited bool          // the time of the request says nothing about us
}

// ageless is the age of what a replica has heard of, if others take writes at the same time.
const ageless time.Duration = math.MaxInt64

// The callers without a token: before they are admitted, and where the API is open. They are never changed.
var nobody, anybody = &fsm.Token{}, &fsm.Token{Role: fsm.RoleAdmin}

// Media types of answers.
var (
	typeJSON    = []string{"application/json"}
	typeProblem = []string{client.ProblemType}
	typeText    = []string{"text/plain; charset=utf-8"}
)

// serve runs one request: the only layer between the router and a handler.
func (s *Server) serve(gc *gin.Context, r *route) {
	begun := time.Now()
	c := &call{s: s, gin: gc, route: r, ctx: gc.Request.Context(), caller: nobody, stale: -1, complete: s.cfg.Cluster.Confirmed()}
	m := s.metrics.of(r)
	m.inFlight.Inc()
	isRefused := false
	defer func() { // last, because the client's pace says nothing about the server
		if isRefused {
			c.linger()
		}
	}()
	defer func() { // also when the connection is cut on purpose
		m.inFlight.Dec()
		status := gc.Writer.Status()
		m.count(status, time.Since(begun), c.waited || r.stream)
		s.logAccess(c, status, begun)
	}()
	defer func() {
		if p := recover(); p != nil {
			c.panicked(p)
		}
	}()
	c.requestID = s.ids.of(gc.Request.Header)
	gc.Writer.Header()[client.HeaderRequestID] = []string{c.requestID}
	if err := c.run(); err != nil {
		c.fail(err)
		isRefused = true
	}
}

// run admits the request and calls its handler.
func (c *call) run() error {
	if err := c.refusePages(); err != nil {
		return err
	}

	defer func() {
		if c.releaseConn != nil {
			c.releaseConn()
		}
	}()
	if err := c.admit(); err != nil {
		if kind := fsm.KindOf(err); kind == fsm.Unauthorized || kind == fsm.Forbidden {
			c.note(err)
		}
		return err
	}

	err := c.handle()
	if c.route.noted {
		c.note(err)
	}
	return err
}

// handle reads the query and calls the handler, for a write with all that its commands carry.
func (c *call) handle() (err error) {
	if err := c.parseQuery(); err != nil {
		return err
	}
	if c.route.body != nil || c.route.id == "export" {
		c.level, err = clientLevel(c.gin.Request.Header)
		if err != nil {
			return err
		}
	}
	if !c.route.write {
		return c.handleConditionally()
	}
	ctx := fsm.WithActor(c.ctx, c.caller.Actor())
	if c.s.cfg.Cluster.State().Level() >= fsm.LevelAudit && Access(c.caller.Role) != Instance {
		ctx = fsm.WithClient(ctx, c.client())
	}
	if key := c.gin.Request.Header.Get(client.HeaderIdempotencyKey); key != "" {
		if len(key) > client.MaxIdempotencyKey || !printable(key) {
			return invalidField("request", "", client.HeaderIdempotencyKey,
				"must be 1 to "+strconv.Itoa(client.MaxIdempotencyKey)+" printable ASCII characters")
		}
		ctx = fsm.WithRequestID(ctx, key)
	}
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(c.route.timeout, c.s.cfg.WriteTimeout))
	defer cancel()
	c.ctx = ctx
	return c.handleConditionally()
}

// credentials are the request's headers. The token of Consul's clients, which has a
// header of its own, is put where all others have theirs.
func (c *call) credentials() http.Header {
	h := c.gin.Request.Header
	if token := h.Get(headerConsulToken); c.route.consul && token != "" && h.Get("Authorization") == "" {
		return http.Header{"Authorization": {"Bearer " + token}}
	}
	return h
}

// panicked answers a request whose handler panicked with a problem (500), and logs the stack.
func (c *call) panicked(p any) {
	if err, ok := p.(error); ok && errors.Is(err, http.ErrAbortHandler) {
		panic(p) // cuts the connection on purpose
	}
	c.s.log.Error("handler panicked", "requestId", c.requestID, "route", c.route.id,
		"panic", p, "stack", string(debug.Stack()))
	c.fail(fsm.Errorf(fsm.Internal, "", "", "the node hit a bug while handling this request").
		WithHint("search the log of node %s for requestId %s", c.s.cfg.Node, c.requestID))
}

// statusClientGone is nginx's status of a request whose client did not wait for the
// answer; only the metrics and the log see it.
const statusClientGone = 499

// fail answers with a problem document. An answer that has begun is cut off
// instead: half of one must not look like a whole one.
func (c *call) fail(err error) {
	if c.gin.Writer.Written() {
		panic(http.ErrAbortHandler)
	}
	if c.gin.Request.Context().Err() != nil && c.s.life.Err() == nil {
		c.gin.Status(statusClientGone)
		return
	}
	if !c.complete && !c.route.write && fsm.KindOf(err) == fsm.NotFound { // a write is refused by the log, not by this node
		err = c.unconfirmed()
	}
	p := c.problem(err)
	if p.RetryAfterMs > 0 {
		c.gin.Writer.Header().Set("Retry-After", strconv.FormatInt((p.RetryAfterMs+999)/1000, 10))
	}
	if p.Status == http.StatusUnauthorized {
		c.gin.Writer.Header().Set("WWW-Authenticate", `Bearer realm="paceline"`)
		c.closeIfCharged()
	}
	_ = c.render(p.Status, typeProblem, p)
}

// buffer is an answer being made, with its encoder.
type buffer struct {
	bytes.Buffer
	enc *json.Encoder
}

// maxPooled keeps rare huge answers out of the pool.
const maxPooled = 256 << 10

// buffers is a pool of scratch memory: it holds no state between requests.
var buffers = sync.Pool{New: func() any {
	b := &buffer{}
	b.enc = json.NewEncoder(&b.Buffer)
	b.enc.SetEscapeHTML(false)
	return b
}}

func putBuffer(b *buffer) {
	if b.Cap() <= maxPooled {
		b.Reset()
		buffers.Put(b)
	}
}

// json answers with a value.
func (c *call) json(status int, v any) error { return c.render(status, typeJSON, v) }

// result answers with the value of a call that may have failed.
func (c *call) result(v any, err error) error {
	if err != nil {
		return err
	}
	return c.json(http.StatusOK, v)
}

func (c *call) render(status int, mediaType []string, v any) error {
	b := buffers.Get().(*buffer)
	defer putBuffer(b)
	if err := b.enc.Encode(v); err != nil {
		return err
	}

	body := b.Bytes()
	if c.route.quotesReasons() {
		body = withoutOutput(body)
	}
	c.send(status, mediaType, body)
	return nil
}

// send writes head and body at once.
func (c *call) send(status int, mediaType []string, body []byte) {
	w := c.gin.Writer
	h := w.Header()
	c.headers(h)
	if mediaType != nil {
		h["Content-Type"] = mediaType
		h["Content-Length"] = []string{strconv.Itoa(len(body))}
	}
	w.WriteHeader(status)
	if len(body) == 0 {
		w.WriteHeaderNow()
		return
	}
	_, _ = w.Write(body) // the client is gone; there is nobody to tell
}

// empty answers without a body.
func (c *call) empty(status int) error {
	c.send(status, nil, nil)
	return nil
}

// headers sets what every answer says about the state it reflects.
func (c *call) headers(h http.Header) {
	index, stale := c.index, c.stale
	if index == 0 {
		index = c.s.cfg.Cluster.State().Index()
	}
	if stale < 0 {
		stale = c.s.cfg.Cluster.Stale()
	}
	h[client.HeaderIndex] = []string{strconv.FormatUint(index, 10)}
	h[client.HeaderServedBy] = []string{c.s.cfg.Node}
	if stale != ageless {
		h[client.HeaderStale] = []string{strconv.FormatInt(stale.Milliseconds(), 10)}
	}
}

// etag tells a row's revision.
func (c *call) etag(revision uint64) {
	c.gin.Writer.Header()["Etag"] = []string{tagOf(revision)}
}

func tagOf(revision uint64) string {
	b := make([]byte, 0, 24)
	b = append(b, '"')
	b = strconv.AppendUint(b, revision, 10)
	return string(append(b, '"'))
}

// param returns a parameter of the path, unescaped.
func (c *call) param(name string) string {
	if c.params != nil {
		return c.params[name]
	}
	v := c.gin.Param(name)
	if c.gin.Request.URL.RawPath == "" {
		return v // the router has seen the path unescaped
	}
	if plain, err := url.PathUnescape(v); err == nil {
		return plain
	}
	return v
}

func (s *Server) logAccess(c *call, status int, begun time.Time) {
	if !s.log.Enabled(c.ctx, slog.LevelDebug) {
		return
	}
	r, path := c.gin.Request, shownPath(c.gin.Request.URL.Path)
	s.log.LogAttrs(c.ctx, slog.LevelDebug, "request",
		slog.String("requestId", c.requestID), slog.String("method", r.Method), slog.String("path", path),
		slog.Int("status", status), slog.Int("bytes", c.gin.Writer.Size()), slog.Duration("took", time.Since(begun)),
		slog.String("role", c.caller.Role), slog.String("token", c.caller.Name), slog.String("from", r.RemoteAddr))
}
