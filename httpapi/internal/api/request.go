package api

import (
	"crypto/rand"
	"encoding/hex"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/limits"
	"github.com/pacelinehq/paceline/internal/text/spell"
)

// requestIDs makes ids that differ between nodes and starts.
type requestIDs struct {
	prefix string
	last   *atomic.Uint64
}

func newRequestIDs() requestIDs {
	var b [5]byte
	_, _ = rand.Read(b[:]) // never fails
	return requestIDs{prefix: hex.EncodeToString(b[:]) + "-", last: new(atomic.Uint64)}
}

// of returns the caller's own id, when it is a sane one, or the next of ours.
func (g requestIDs) of(h http.Header) string {
	if given := h[client.HeaderRequestID]; len(given) == 1 && len(given[0]) <= limits.MaxRequestIDLen && Printable(given[0]) {
		return given[0]
	}
	b := make([]byte, 0, 32)
	b = append(b, g.prefix...)
	return string(strconv.AppendUint(b, g.last.Add(1), 36))
}

// Printable reports whether s is ASCII without spaces and controls.
func Printable(s string) bool {
	for i := range len(s) {
		if s[i] <= ' ' || s[i] > '~' {
			return false
		}
	}
	return s != ""
}

// Query parameters that many routes share.
var (
	ReadParams = []Param{
		{Name: "consistency", Kind: "string", Enum: []string{"stale", "leader", "strong"}, ByDefault: "stale", Doc: "The read consistency; the default, stale, reads this node's local state."},
		{Name: "maxStale", Kind: "string", Doc: "The maximum age of a stale read, such as 2s; if the local state is older, the node checks with the leader."},
		{Name: "index", Kind: "integer", Doc: "Block until the state is newer than this index or wait elapses."},
		{Name: "wait", Kind: "string", ByDefault: limits.DefaultWait.String(), Doc: "How long a read with index may block: 30s by default, at most 10m."},
	}
	// serviceParams are readParams with the index of one service.
	serviceParams = []Param{
		ReadParams[0], ReadParams[1],
		{Name: "index", Kind: "integer", Doc: "Block until the service changes after this index or wait elapses."},
		ReadParams[3],
	}
	pageParams = []Param{
		{Name: "limit", Kind: "integer", Least: 1, Most: limits.MaxPage, ByDefault: limits.DefaultPage, Doc: "Items per page: 1 to 1000, 100 by default."},
		{Name: "cursor", Kind: "string", Doc: "The page to fetch, from the next field of the previous response."},
	}
)

// AllParams lists the query parameters of a route.
func (r *Route) AllParams() []Param {
	list := slices.Clone(r.Query)
	if r.Labelled {
		list = append(list, labelParam)
	}
	if r.Paged {
		list = append(list, pageParams...)
	}
	if r.Read {
		list = append(list, r.readParams()...)
	}
	if r.Service {
		list = append(list, serviceParams...)
	}
	if r.Consul {
		list = append(list, consulParams...)
	}
	return list
}

// readParams returns [ReadParams] with the route's default consistency.
func (r *Route) readParams() []Param {
	list := slices.Clone(ReadParams)
	if r.StrongByDefault {
		list[0].ByDefault = string(client.Strong)
		list[0].Doc = "The read consistency; the default, strong, sees every earlier write and needs a quorum. With maxStale, the default is stale."
	}
	return list
}

// parseQuery reads the query and refuses parameters that the route does not
// have: a misspelt filter must not look like one that matches everything.
func parseQuery(c *Call) error {
	raw := c.gin.Request.URL.RawQuery
	if raw == "" || c.Route.Path == "unmatched" {
		return nil
	}
	if len(raw) > limits.MaxQueryBytes {
		return fsm.Errorf(fsm.TooLarge, "query", "", "is %d bytes long; at most %d are allowed", len(raw), limits.MaxQueryBytes)
	}
	q, err := url.ParseQuery(raw)
	if err != nil {
		return fsm.Errorf(fsm.Invalid, "query", "", "cannot be parsed: %v", err)
	}
	c.Query = Query(q)
	var bad []fsm.FieldError
	for name, values := range q {
		if message := checkParam(c.Route.known, name, values); message != "" {
			bad = append(bad, fsm.FieldError{Field: name, Message: message})
		}
	}
	if len(bad) > 0 {
		slices.SortFunc(bad, func(a, b fsm.FieldError) int { return strings.Compare(a.Field, b.Field) })
		return &fsm.Error{Kind: fsm.Invalid, Noun: "query", Message: "is not valid", Fields: bad}
	}
	return nil
}

// checkParam returns what is wrong with a query parameter, or "".
func checkParam(known []Param, name string, values []string) string {
	at := slices.IndexFunc(known, func(p Param) bool { return p.Name == name })
	if at < 0 {
		names := make([]string, len(known))
		for i, p := range known {
			names[i] = p.Name
		}
		return "is not a known parameter" + spell.DidYouMean(spell.Nearest(name, names))
	}
	p := known[at]
	isUnlisted := func(value string) bool { return !slices.Contains(p.Enum, value) }
	switch {
	case len(p.Enum) > 0 && slices.ContainsFunc(values, isUnlisted):
		return "must be one of " + strings.Join(p.Enum, ", ")
	case p.Repeated && len(values) <= limits.MaxRepeated:
	case len(values) != 1:
		return "is set more than once"
	case p.IsTime:
		if millis, err := strconv.ParseUint(values[0], 10, 63); err != nil || millis > limits.MaxUnixMilli {
			return "must be a time in Unix milliseconds"
		}
	case p.Kind == "integer":
		if _, err := strconv.ParseUint(values[0], 10, 63); err != nil {
			return "must be a non-negative integer"
		}
	case p.Kind == "boolean":
		if _, err := parseBool(values[0]); err != nil {
			return "must be true or false"
		}
	}
	return ""
}

// parseBool takes "" as true, so that ?verbose works as users write it.
func parseBool(s string) (bool, error) {
	if s == "" {
		return true, nil
	}
	return strconv.ParseBool(s)
}

// Query holds the query parameters of a request, which were checked against its route.
type Query url.Values

// Get returns the first value of a parameter, or "".
func (q Query) Get(name string) string { return url.Values(q).Get(name) }

// Has reports whether the request has a parameter, even an empty one.
func (q Query) Has(name string) bool { return url.Values(q).Has(name) }

// Set replaces a parameter. The request must have a query.
func (q Query) Set(name, value string) { url.Values(q).Set(name, value) }

// Flag returns a boolean parameter; false if it is absent.
func (q Query) Flag(name string) bool {
	v, given := q[name]
	if !given {
		return false
	}
	on, err := parseBool(v[0])
	return err == nil && on
}

// Number returns an integer parameter that parseQuery has checked.
func (q Query) Number(name string, def int) int {
	if v := q.Get(name); v != "" {
		if n, err := strconv.Atoi(v); err == nil {
			return n
		}
	}
	return def
}

// Number64 returns an integer parameter that may not fit the int of a 32-bit machine; 0 if it is absent.
func (q Query) Number64(name string) int64 {
	n, _ := strconv.ParseInt(q.Get(name), 10, 64) // the route has checked it
	return n
}

// Span returns a duration parameter.
func (q Query) Span(name string, def, limit time.Duration) (time.Duration, error) {
	v := q.Get(name)
	if v == "" {
		return def, nil
	}
	d, err := time.ParseDuration(v)
	if err != nil || d < 0 || d > limit {
		return 0, InvalidField("query", "", name, "must be a duration such as 30s, at most "+limit.String())
	}
	return d, nil
}

// wellFormedTag reports whether a header is one ETag, be it ours or not.
func wellFormedTag(tag string) bool {
	opaque, opens := strings.CutPrefix(strings.TrimPrefix(strings.TrimSpace(tag), "W/"), `"`)
	_, rest, closes := strings.Cut(opaque, `"`)
	return opens && closes && rest == ""
}

// HasTag reports whether If-None-Match lists the ETag of a revision.
func (c *Call) HasTag(revision uint64) bool {
	for tag := range strings.SplitSeq(HeaderLines(c.gin.Request.Header, "If-None-Match"), ",") {
		if have, ok := ParseTag(tag); ok && have == revision {
			return true
		}
	}
	return false
}

// ParseTag returns the revision in an ETag.
func ParseTag(tag string) (uint64, bool) {
	tag = strings.TrimPrefix(strings.TrimSpace(tag), "W/")
	if len(tag) < 3 || tag[0] != '"' || tag[len(tag)-1] != '"' {
		return 0, false
	}
	revision, err := strconv.ParseUint(tag[1:len(tag)-1], 10, 64)
	return revision, err == nil
}
