package api

import (
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/gin-gonic/gin"
)

// Route is one operation of the API. The table of all routes is the one
// source of the router, the access checks, the metrics and the OpenAPI
// document.
type Route struct {
	ID      string // operation id
	Method  string
	Path    string // with {parameters}
	Summary string
	Tag     string
	Access  Access
	// Own is the parameter of the path, "instance", "group" or "keyspace", by which a route is also open to the token of
	// that instance, of one of that group, or of one of that keyspace's owners. See [Call.ReadmitInstance] for the last.
	Own     string
	AnyHost bool // accepts any Host header, also without a token
	// Early responds also before [Cluster.HasLevel], as public routes do. Its handler must accept an old or empty state.
	Early bool
	// AnyGroup opens a write that names no group to the tokens of some groups.
	AnyGroup bool
	// Data is set if the route reads or changes the data of a keyspace, which needs a right
	// of its own.
	Data DataUse
	// Query are the parameters beyond those that every read has.
	Query []Param
	known []Param // all parameters; build fills it in
	// Body is a value of the request's type, nil for none.
	Body         any
	BodyOptional bool
	Media        string // of the body; JSON when empty
	MaxBody      int64  // in bytes; limits.MaxBodyBytes when 0
	// Answer is a value of the response's type, nil for none.
	Answer any
	// Produces is the media type of the response; JSON when empty.
	Produces string
	Status   int      // of success; 200 when 0
	Headers  []string // of the response, beyond the usual ones
	// Read adds the parameters of consistency and blocking.
	Read bool
	// StrongByDefault makes a read strong unless it passes consistency or maxStale.
	StrongByDefault bool
	// Write changes the state: it has a deadline and an Idempotency-Key.
	Write bool
	// Conditional is set if the handler passes If-Match and If-None-Match on to its command: see [Call.Condition].
	Conditional bool
	// Target is the row against which they are checked for any other handler. A write with neither refuses them.
	Target *Target
	ETag   ETagUse
	// Service reads one service: it blocks for that service's own index.
	Service bool
	// Consul has the parameters of Consul's reads, and accepts its token header.
	Consul bool
	// Paged adds the parameters limit and cursor.
	Paged bool
	// Labelled lists things with labels, and filters by them.
	Labelled bool
	// Stream runs for as long as the client wants.
	Stream  bool
	Timeout time.Duration
	// Noted adds the request to this node's audit trail, because no command records it.
	Noted  bool
	Handle Handler
}

// Handler responds to a request, or returns the error that becomes its response.
type Handler func(*Call) error

// ETagUse describes what the ETag of a route's response stands for; 0 if it has none.
type ETagUse int

const (
	// ETagOfRow changes whenever the response does.
	ETagOfRow ETagUse = iota + 1
	// ETagOfSettings is only for If-Match: the response also has data that changes without it.
	ETagOfSettings
)

// Revalidates reports whether a route responds to If-None-Match with 304.
func (r *Route) Revalidates() bool { return r.Method == http.MethodGet && r.ETag == ETagOfRow }

// DataUse says whether a route reads or changes the data of a keyspace; "" if it does neither.
type DataUse string

const (
	// DataRead needs the right to read the keyspace's data.
	DataRead DataUse = "read"
	// DataWrite needs the right to change it.
	DataWrite DataUse = "write"
)

// Param is one query parameter.
type Param struct {
	Name, Kind, Doc string
	Enum            []string
	Repeated        bool // may be given more than once
	IsTime          bool // in Unix milliseconds

	// The rest declares in the OpenAPI document what the handler enforces.
	Required    bool
	Least, Most int // the bounds of an integer; Most is 0 for none
	ByDefault   any
}

// unmatched returns a route for requests that match no other.
func unmatched(id string, handle Handler) *Route {
	return &Route{ID: id, Path: "unmatched", Access: Public, Handle: handle}
}

// build makes the router from the table.
func (s *Server) build() error {
	gin.SetMode(gin.ReleaseMode)
	s.engine = gin.New()
	s.engine.HandleMethodNotAllowed = true
	s.engine.RedirectTrailingSlash = false
	s.engine.RedirectFixedPath = false
	// A slash within a session's id comes as %2F, see Call.Param.
	s.engine.UseRawPath, s.engine.UnescapePathValues = true, false
	if err := s.engine.SetTrustedProxies(nil); err != nil {
		return err
	}
	params := strings.NewReplacer("{", ":", "}", "")
	for _, r := range s.routes {
		r.known = r.AllParams()
		s.engine.Handle(r.Method, params.Replace(r.Path), func(c *gin.Context) { s.serve(c, r) })
	}
	s.buildUI()
	noRoute, noMethod := unmatched("unknown-path", unknownPath), unmatched("wrong-method", wrongMethod)
	s.metrics.add(noRoute)
	s.metrics.alias(noMethod, noRoute)
	s.engine.NoRoute(func(c *gin.Context) { s.serve(c, noRoute) })
	s.engine.NoMethod(func(c *gin.Context) { s.serve(c, noMethod) })
	return nil
}

func unknownPath(c *Call) error {
	c.Complete = true // it has not looked at the state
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

func wrongMethod(c *Call) error {
	allow := c.gin.Writer.Header().Get("Allow")
	methods := strings.Split(allow, ", ")
	if slices.Contains(methods, http.MethodGet) && !slices.Contains(methods, http.MethodHead) {
		c.gin.Writer.Header().Set("Allow", allow+", HEAD")
	}
	shown := shownPath(c.gin.Request.URL.Path)
	return methodNotAllowed(c.gin.Request.Method, shown, allow, c.s.memberOf(shown))
}

// memberOf returns the route that creates a member of a collection, or nil.
func (s *Server) memberOf(collection string) *Route {
	for _, r := range s.routes {
		pattern := r.Path
		for _, name := range PathParams(r.Path) {
			pattern = strings.Replace(pattern, "{"+name+"}", "*", 1)
		}
		if ok, _ := path.Match(pattern, collection+"/new"); ok && r.Method == http.MethodPut {
			return r
		}
	}
	return nil
}

// PathParams returns the names of the parameters in a route's path.
func PathParams(path string) []string {
	var names []string
	for part := range strings.SplitSeq(path, "/") {
		if strings.HasPrefix(part, "{") {
			names = append(names, strings.Trim(part, "{}"))
		}
	}
	return names
}
