package httpapi

import (
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/gin-gonic/gin"
)

// route is one operation of the API. The table of all routes is the one
// source of the router, the access checks, the metrics and the OpenAPI
// document.
type route struct {
	id      string // operation id
	method  string
	path    string // with {parameters}
	summary string
	tag     string
	access  Access
	// own is the parameter of the path, "instance", "group" or "keyspace", by which a route is also open to the token of
	// that instance, of one of that group, or of one of that keyspace's owners. See [call.keyspace] for the last.
	own     string
	anyHost bool // answers whatever the Host header says, also without tokens
	// anyGroup opens a write that names no group to the tokens of some groups.
	anyGroup bool
	// data says that the route reads or changes the data of a keyspace, which takes a right
	// of its own.
	data dataUse
	// query are the parameters beyond those that every read has.
	query []param
	known []param // all parameters; build fills it in
	// body is a value of the request's type, nil for none.
	body         any
	bodyOptional bool
	media        string // of the body; JSON when empty
	// answer is a value of the answer's type, nil for none.
	answer any
	// produces is the media type of the answer; JSON when empty.
	produces string
	status   int      // of success; 200 when 0
	headers  []string // of the answer, beyond those that others of its sort have
	// read has the parameters of consistency and blocking.
	read bool
	// write changes the state: it has a deadline and an Idempotency-Key.
	write bool
	// conditional has a handler that passes If-Match and If-None-Match on: see [call.condition].
	conditional bool
	// target is the row against which they are checked for any other handler. A write with neither refuses them.
	target *target
	etag   etagUse
	// service reads one service: it blocks for that service's own index.
	service bool
	// consul has the parameters of Consul's reads, and takes its token.
	consul bool
	// paged has limit and cursor.
	paged bool
	// labelled lists things with labels, and filters by them.
	labelled bool
	// stream runs for as long as the client wants.
	stream  bool
	timeout time.Duration
	// noted is in the audit trail of this node, because no command tells of the request.
	noted  bool
	handle func(*call) error
}

// etagUse says what the ETag of a route's response stands for; 0 if it has none.
type etagUse int

const (
	// etagOfRow changes whenever the response does.
	etagOfRow etagUse = iota + 1
	// etagOfSettings is only for If-Match: the response also has data that changes without it.
	etagOfSettings
)

// revalidates reports whether a route responds to If-None-Match with 304.
func (r *route) revalidates() bool { return r.method == http.MethodGet && r.etag == etagOfRow }

type dataUse string

const (
	dataRead  dataUse = "read"
	dataWrite dataUse = "write"
)

// param is one query parameter.
type param struct {
	name, kind, doc string
	enum            []string
	repeated        bool // may be given more than once
	isTime          bool // in Unix milliseconds

	// The rest declares in the OpenAPI document what the handler enforces.
	required    bool
	least, most int // the bounds of an integer; most is 0 for none
	byDefault   any
}

// routes is the whole API.
func routes() []*route {
	return slices.Concat(
		kindRoutes(),
		maintenanceRoutes(), historyRoutes(), metricsRoutes(),
		instanceRoutes(), nodeRoutes(), usageRoutes(), invitationRoutes(), tokenRoutes(), auditRoutes(), clusterRoutes(), statusRoutes(), eventRoutes(), stateRoutes(), probeRoutes(),
		rolloutRoutes(), deployRoutes(), templateVersionRoutes(), autoscalerRoutes(), applyRoutes(), runRoutes(), certificateRoutes(),
		serviceRoutes(), consulRoutes(), trafficRoutes(), accessLogRoutes(), activityRoutes(), decisionRoutes(), seriesRoutes(),
		consoleRoutes(),
		sessionRoutes(), sessionDataRoutes(), keyRoutes(), reshardRoutes(), keyExportRoutes(), jobRoutes(), artifactRoutes(), backtestRoutes(),
		backupRoutes(),
	)
}

// unmatched stands for requests that no route takes.
func unmatched(id string, handle func(*call) error) *route {
	return &route{id: id, path: "unmatched", access: Public, handle: handle}
}

// build makes the router and the OpenAPI document from the table.
func (s *Server) build() error {
	gin.SetMode(gin.ReleaseMode)
	s.engine = gin.New()
	s.engine.HandleMethodNotAllowed = true
	s.engine.RedirectTrailingSlash = false
	s.engine.RedirectFixedPath = false
	// A slash within a session's id comes as %2F, see call.param.
	s.engine.UseRawPath, s.engine.UnescapePathValues = true, false
	if err := s.engine.SetTrustedProxies(nil); err != nil {
		return err
	}
	params := strings.NewReplacer("{", ":", "}", "")
	for _, r := range s.routes {
		r.known = r.params()
		s.engine.Handle(r.method, params.Replace(r.path), func(c *gin.Context) { s.serve(c, r) })
	}
	s.buildUI()
	noRoute, noMethod := unmatched("unknown-path", unknownPath), unmatched("wrong-method", wrongMethod)
	s.metrics.add(noRoute)
	s.metrics.alias(noMethod, noRoute)
	s.engine.NoRoute(func(c *gin.Context) { s.serve(c, noRoute) })
	s.engine.NoMethod(func(c *gin.Context) { s.serve(c, noMethod) })
	return nil
}

func unknownPath(c *call) error {
	c.complete = true // it has not looked at the state
	return c.s.errUnknownPath(shownPath(c.gin.Request.URL.Path))
}

// shownPath leaves the id of a session out of a path: it may let a client in, and
// errors and logs are read by others.
func shownPath(path string) string {
	before, rest, found := strings.Cut(path, "/sessions/")
	if !found {
		return path
	}
	if slash := strings.IndexByte(rest, '/'); slash >= 0 {
		return before + "/sessions/{session}" + rest[slash:]
	}
	return before + "/sessions/{session}"
}

func wrongMethod(c *call) error {
	allow := c.gin.Writer.Header().Get("Allow")
	methods := strings.Split(allow, ", ")
	if slices.Contains(methods, http.MethodGet) && !slices.Contains(methods, http.MethodHead) {
		c.gin.Writer.Header().Set("Allow", allow+", HEAD")
	}
	shown := shownPath(c.gin.Request.URL.Path)
	return methodNotAllowed(c.gin.Request.Method, shown, allow, c.s.memberOf(shown))
}

// memberOf returns the route that makes what a collection holds; nil if there
// is none.
func (s *Server) memberOf(collection string) *route {
	for _, r := range s.routes {
		pattern := r.path
		for _, name := range pathParams(r.path) {
			pattern = strings.Replace(pattern, "{"+name+"}", "*", 1)
		}
		if ok, _ := path.Match(pattern, collection+"/new"); ok && r.method == http.MethodPut {
			return r
		}
	}
	return nil
}
