package httpapi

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
	if given := h[client.HeaderRequestID]; len(given) == 1 && len(given[0]) <= maxRequestIDLen && printable(given[0]) {
		return given[0]
	}
	b := make([]byte, 0, 32)
	b = append(b, g.prefix...)
	return string(strconv.AppendUint(b, g.last.Add(1), 36))
}

// printable reports whether s is ASCII without spaces and controls.
func printable(s string) bool {
	for i := range len(s) {
		if s[i] <= ' ' || s[i] > '~' {
			return false
		}
	}
	return s != ""
}

// Query parameters that many routes share.
var (
	readParams = []param{
		{name: "consistency", kind: "string", enum: []string{"stale", "leader", "strong"}, byDefault: "stale", doc: "The read consistency; the default, stale, reads this node's local state."},
		{name: "maxStale", kind: "string", doc: "The maximum age of a stale read, such as 2s; if the local state is older, the node checks with the leader."},
		{name: "index", kind: "integer", doc: "Block until the state is newer than this index or wait elapses."},
		{name: "wait", kind: "string", byDefault: defaultWait.String(), doc: "How long a read with index may block: 30s by default, at most 10m."},
	}
	// serviceParams are readParams with the index of one service.
	serviceParams = []param{
		readParams[0], readParams[1],
		{name: "index", kind: "integer", doc: "Block until the service changes after this index or wait elapses."},
		readParams[3],
	}
	pageParams = []param{
		{name: "limit", kind: "integer", least: 1, most: MaxPage, byDefault: DefaultPage, doc: "Items per page: 1 to 1000, 100 by default."},
		{name: "cursor", kind: "string", doc: "The page to fetch, from the next field of the previous response."},
	}
)

// params lists the query parameters of a route.
func (r *route) params() []param {
	list := slices.Clone(r.query)
	if r.labelled {
		list = append(list, labelParam)
	}
	if r.paged {
		list = append(list, pageParams...)
	}
	if r.read {
		list = append(list, readParams...)
	}
	if r.service {
		list = append(list, serviceParams...)
	}
	if r.consul {
		list = append(list, consulParams...)
	}
	return list
}

// parseQuery reads the query and refuses parameters that the route does not
// have: a misspelt filter must not look like one that matches everything.
func (c *call) parseQuery() error {
	raw := c.gin.Request.URL.RawQuery
	if raw == "" || c.route.path == "unmatched" {
		return nil
	}
	if len(raw) > maxQueryBytes {
		return fsm.Errorf(fsm.TooLarge, "query", "", "is %d bytes long; at most %d are allowed", len(raw), maxQueryBytes)
	}
	q, err := url.ParseQuery(raw)
	if err != nil {
		return fsm.Errorf(fsm.Invalid, "query", "", "cannot be parsed: %v", err)
	}
	c.query = q
	var bad []fsm.FieldError
	for name, values := range q {
		if message := checkParam(c.route.known, name, values); message != "" {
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
func checkParam(known []param, name string, values []string) string {
	at := slices.IndexFunc(known, func(p param) bool { return p.name == name })
	if at < 0 {
		names := make([]string, len(known))
		for i, p := range known {
			names[i] = p.name
		}
		return "is not a known parameter" + spell.DidYouMean(spell.Nearest(name, names))
	}
	p := known[at]
	switch {
	case p.repeated && len(values) <= maxRepeated:
	case len(values) != 1:
		return "is set more than once"
	case len(p.enum) > 0 && !slices.Contains(p.enum, values[0]):
		return "must be one of " + strings.Join(p.enum, ", ")
	case p.isTime:
		if millis, err := strconv.ParseUint(values[0], 10, 63); err != nil || millis > maxUnixMilli {
			return "must be a time in Unix milliseconds"
		}
	case p.kind == "integer":
		if _, err := strconv.ParseUint(values[0], 10, 63); err != nil {
			return "must be a non-negative integer"
		}
	case p.kind == "boolean":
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

func (c *call) flag(name string) bool {
	v, given := c.query[name]
	if !given {
		return false
	}
	on, err := parseBool(v[0])
	return err == nil && on
}

// number returns an integer parameter that parseQuery has checked.
func (c *call) number(name string, def int) int {
	if v := c.query.Get(name); v != "" {
		if n, err := strconv.Atoi(v); err == nil {
			return n
		}
	}
	return def
}

// number64 returns an integer parameter that may not fit the int of a 32-bit machine; 0 if it is absent.
func (c *call) number64(name string) int64 {
	n, _ := strconv.ParseInt(c.query.Get(name), 10, 64) // the route has checked it
	return n
}

// span returns a duration parameter.
func (c *call) span(name string, def, limit time.Duration) (time.Duration, error) {
	v := c.query.Get(name)
	if v == "" {
		return def, nil
	}
	d, err := time.ParseDuration(v)
	if err != nil || d < 0 || d > limit {
		return 0, invalidField("query", "", name, "must be a duration such as 30s, at most "+limit.String())
	}
	return d, nil
}

// wellFormedTag reports whether a header is one ETag, be it ours or not.
func wellFormedTag(tag string) bool {
	opaque, opens := strings.CutPrefix(strings.TrimPrefix(strings.TrimSpace(tag), "W/"), `"`)
	_, rest, closes := strings.Cut(opaque, `"`)
	return opens && closes && rest == ""
}

// hasTag reports whether If-None-Match lists the ETag of a revision.
func (c *call) hasTag(revision uint64) bool {
	for tag := range strings.SplitSeq(headerLines(c.gin.Request.Header, "If-None-Match"), ",") {
		if have, ok := parseTag(tag); ok && have == revision {
			return true
		}
	}
	return false
}

func parseTag(tag string) (uint64, bool) {
	tag = strings.TrimPrefix(strings.TrimSpace(tag), "W/")
	if len(tag) < 3 || tag[0] != '"' || tag[len(tag)-1] != '"' {
		return 0, false
	}
	revision, err := strconv.ParseUint(tag[1:len(tag)-1], 10, 64)
	return revision, err == nil
}
