package api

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
	"github.com/pacelinehq/paceline/internal/sys/linger"
)

// Call is one request. Its exported methods are what a handler may do.
type Call struct {
	s         *Server
	gin       *gin.Context
	Route     *Route
	Ctx       context.Context
	requestID string
	Caller    *fsm.Token // whose rights count; of no role on public routes
	Query     Query      // nil when there is none
	// Params replaces the parameters of the path while one description of many is read.
	Params map[string]string
	// SecretValues are those of the plan or apply to which that description belongs.
	SecretValues map[string][]byte

	// Complete is true if a leader has confirmed the state that the request reads,
	// so a row that it lacks does not exist.
	Complete bool
	// HasLiveData says that the response can differ from an earlier one with the same revision.
	HasLiveData bool
	// Replayed says that the log knew the write already. The row as it is now may have changes that the client has not seen.
	Replayed bool
	// Warning and PasswordsWarning go with the response if the write succeeds.
	Warning, PasswordsWarning string

	// callerInstance is the instance whose token the request has; nil for other callers.
	callerInstance *fsm.Instance
	// holder is whom the request's connection and waits are charged to; zero until the caller is known.
	holder fairlimit.Holder
	// releaseConn ends the request's hold on its connection; nil if it has none.
	releaseConn func()
	// isTurnedAway says that the caller has too many connections.
	isTurnedAway bool
	// isNoted says that the audit trail has the request already.
	isNoted bool
	// contact ends when the node has lost the cluster; nil until the request blocks.
	contact context.Context

	// LastRead is the state that the request has read last; nil before its first read.
	LastRead *fsm.State

	Index  uint64        // of the state that the response reflects; 0 for the present one
	Stale  time.Duration // the age of that state; Ageless if it is unknown
	Waited bool          // the request's duration is left out of the latency metric
}

// Cluster returns the replicated state.
func (c *Call) Cluster() Cluster { return c.s.cfg.Cluster }

// Node returns the name of this node.
func (c *Call) Node() string { return c.s.cfg.Node }

// Request returns the HTTP request.
func (c *Call) Request() *http.Request { return c.gin.Request }

// Writer returns the writer of the response.
func (c *Call) Writer() gin.ResponseWriter { return c.gin.Writer }

// Ageless is the age of a read from a keyspace in which every replica accepts writes.
const Ageless time.Duration = math.MaxInt64

// The callers without a token: before they are admitted, and where the API is open. They are never changed.
var nobody, anybody = &fsm.Token{}, &fsm.Token{Role: fsm.RoleAdmin}

// Media types of responses.
var (
	TypeJSON    = []string{"application/json"}
	typeProblem = []string{client.ProblemType}
	TypeText    = []string{"text/plain; charset=utf-8"}
)

// serve runs one request: the only layer between the router and a handler.
func (s *Server) serve(gc *gin.Context, r *Route) {
	c := &Call{s: s, gin: gc, Route: r, Ctx: gc.Request.Context(), Caller: nobody, Stale: -1, Complete: s.cfg.Cluster.Confirmed()}
	body := linger.Watch(gc.Writer, gc.Request)
	s.respond(c)
	finishBody(c, body) // outside the metrics, because the client's pace says nothing about the server
}

// respond writes the response to a request, and counts and logs it.
func (s *Server) respond(c *Call) {
	begun, gc, r := time.Now(), c.gin, c.Route
	m := s.metrics.of(r)
	m.inFlight.Inc()
	defer func() { // also when the connection is cut on purpose
		m.inFlight.Dec()
		status := gc.Writer.Status()
		m.count(status, time.Since(begun), c.Waited || r.Stream)
		s.logAccess(c, status, begun)
	}()
	defer func() {
		if p := recover(); p != nil {
			recoverCall(c, p)
		}
	}()
	c.requestID = s.ids.of(gc.Request.Header)
	gc.Writer.Header()[client.HeaderRequestID] = []string{c.requestID}
	if err := runCall(c); err != nil {
		fail(c, err)
	}
}

// runCall admits the request and calls its handler.
func runCall(c *Call) error {
	if err := refusePages(c); err != nil {
		return err
	}

	defer func() {
		if c.releaseConn != nil {
			c.releaseConn()
		}
	}()
	if err := admitAtLevel(c); err != nil {
		if kind := fsm.KindOf(err); kind == fsm.Unauthorized || kind == fsm.Forbidden {
			c.Note(err)
		}
		return err
	}

	err := handleCall(c)
	if (c.Route.Noted || readsDurableData(c)) && (err != nil || !c.isNoted) {
		c.Note(err)
	}
	return err
}

// handleCall reads the query and calls the handler, for a write with all that its commands carry.
func handleCall(c *Call) (err error) {
	if err := parseQuery(c); err != nil {
		return err
	}
	if !c.Route.Write {
		return handleConditionally(c)
	}
	ctx := fsm.WithActor(c.Ctx, c.Caller.Actor())
	if Access(c.Caller.Role) != Instance {
		ctx = fsm.WithClient(ctx, c.Client())
	}
	if key := c.gin.Request.Header.Get(client.HeaderIdempotencyKey); key != "" {
		if len(key) > client.MaxIdempotencyKey || !Printable(key) {
			return InvalidField("request", "", client.HeaderIdempotencyKey,
				"must be 1 to "+strconv.Itoa(client.MaxIdempotencyKey)+" printable ASCII characters")
		}
		ctx = fsm.WithRequestID(ctx, key)
	}
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(c.Route.Timeout, c.s.cfg.WriteTimeout))
	defer cancel()
	c.Ctx = ctx
	return handleConditionally(c)
}

// credentials are the request's headers. The token of Consul's clients, which has a
// header of its own, is put where all others have theirs.
func credentials(c *Call) http.Header {
	h := c.gin.Request.Header
	if token := h.Get(headerConsulToken); c.Route.Consul && token != "" && h.Get("Authorization") == "" {
		return http.Header{"Authorization": {"Bearer " + token}}
	}
	return h
}

// recoverCall responds with 500 to a request whose handler panicked, and logs the stack.
func recoverCall(c *Call, p any) {
	if err, ok := p.(error); ok && errors.Is(err, http.ErrAbortHandler) {
		panic(p) // cuts the connection on purpose
	}
	c.s.log.Error("handler panicked", "requestId", c.requestID, "route", c.Route.ID,
		"panic", p, "stack", string(debug.Stack()))
	fail(c, fsm.Errorf(fsm.Internal, "", "", "the node hit a bug while handling this request").
		WithHint("search the log of node %s for requestId %s", c.s.cfg.Node, c.requestID))
}

// statusClientGone is nginx's status of a request whose client did not wait for the
// response; only the metrics and the log see it.
const statusClientGone = 499

// fail responds with a problem document. If the response has begun, it cuts the connection instead, so that a partial response
// cannot pass for a complete one.
func fail(c *Call, err error) {
	if c.gin.Writer.Written() {
		panic(http.ErrAbortHandler)
	}
	if c.gin.Request.Context().Err() != nil && c.s.life.Err() == nil {
		c.gin.Status(statusClientGone)
		return
	}
	if !c.Complete && !c.Route.Write && fsm.KindOf(err) == fsm.NotFound { // a write is refused by the log, not by this node
		err = c.Unconfirmed()
	}
	p := c.Problem(err)
	if p.RetryAfterMs > 0 {
		c.gin.Writer.Header().Set("Retry-After", strconv.FormatInt((p.RetryAfterMs+999)/1000, 10))
	}
	if p.Status == http.StatusUnauthorized {
		c.gin.Writer.Header().Set("WWW-Authenticate", `Bearer realm="paceline"`)
		closeIfCharged(c)
	}
	_ = c.render(p.Status, typeProblem, p)
}

// buffer is a response being made, with its encoder.
type buffer struct {
	bytes.Buffer
	enc *json.Encoder
}

// maxPooled keeps rare huge responses out of the pool.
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

// JSON responds with a value.
func (c *Call) JSON(status int, v any) error { return c.render(status, TypeJSON, v) }

// Result responds with a value, unless there is an error.
func (c *Call) Result(v any, err error) error {
	if err != nil {
		return err
	}
	return c.JSON(http.StatusOK, v)
}

func (c *Call) render(status int, mediaType []string, v any) error {
	b := buffers.Get().(*buffer)
	defer putBuffer(b)
	if err := b.enc.Encode(v); err != nil {
		return err
	}

	body := b.Bytes()
	if c.Route.quotesReasons() {
		body = WithoutOutput(body)
	}
	c.Send(status, mediaType, body)
	return nil
}

// Send writes head and body at once.
func (c *Call) Send(status int, mediaType []string, body []byte) {
	w := c.gin.Writer
	h := w.Header()
	c.Headers(h)
	if mediaType != nil {
		h["Content-Type"] = mediaType
		h["Content-Length"] = []string{strconv.Itoa(len(body))}
	}
	w.WriteHeader(status)
	if len(body) == 0 {
		w.WriteHeaderNow()
		return
	}
	_, _ = w.Write(body) // the client is gone, so the error cannot be reported
}

// Empty responds without a body.
func (c *Call) Empty(status int) error {
	c.Send(status, nil, nil)
	return nil
}

// Headers sets the headers that describe the state behind every response.
func (c *Call) Headers(h http.Header) {
	index, stale := c.Index, c.Stale
	if index == 0 {
		index = c.s.cfg.Cluster.State().Index()
	}
	if stale < 0 {
		stale = c.s.cfg.Cluster.Stale()
	}
	h[client.HeaderIndex] = []string{strconv.FormatUint(index, 10)}
	h[client.HeaderServedBy] = []string{c.s.cfg.Node}
	if stale != Ageless {
		h[client.HeaderStale] = []string{strconv.FormatInt(stale.Milliseconds(), 10)}
	}
}

// ETag sets the ETag header to a row's revision.
func (c *Call) ETag(revision uint64) {
	c.gin.Writer.Header()["Etag"] = []string{tagOf(revision)}
}

func tagOf(revision uint64) string {
	b := make([]byte, 0, 24)
	b = append(b, '"')
	b = strconv.AppendUint(b, revision, 10)
	return string(append(b, '"'))
}

// Param returns a parameter of the path, unescaped.
func (c *Call) Param(name string) string {
	if c.Params != nil {
		return c.Params[name]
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

func (s *Server) logAccess(c *Call, status int, begun time.Time) {
	if !s.log.Enabled(c.Ctx, slog.LevelDebug) {
		return
	}
	r, path := c.gin.Request, shownPath(c.gin.Request.URL.Path)
	s.log.LogAttrs(c.Ctx, slog.LevelDebug, "request",
		slog.String("requestId", c.requestID), slog.String("method", r.Method), slog.String("path", path),
		slog.Int("status", status), slog.Int("bytes", c.gin.Writer.Size()), slog.Duration("took", time.Since(begun)),
		slog.String("role", c.Caller.Role), slog.String("token", c.Caller.Name), slog.String("from", r.RemoteAddr))
}
