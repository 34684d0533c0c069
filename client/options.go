package client

import (
	"errors"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// Option changes one request.
type Option func(*request)

// Meta is what the headers of an answer say.
type Meta struct {
	// Status is the HTTP status.
	Status int
	// Index is the Raft index that the answer reflects.
	Index uint64
	// ServedBy is the node that answered.
	ServedBy string
	// Stale is the age of the state that answered.
	Stale time.Duration
	// Revision is the row's revision, from the ETag; 0 without one.
	Revision uint64
	// Superseded says that the write was applied before, and that what it wrote
	// was changed or removed since; see [HeaderSuperseded].
	Superseded bool
	RequestID  string
	// Warning is the first [HeaderWarning] of a request that has succeeded; empty for none.
	Warning string
}

// Consistency says how fresh a read must be.
type Consistency string

// The levels of consistency.
const (
	// Stale reads the answering node's own state: the fastest.
	Stale Consistency = "stale"
	// Leader reads up to the leader's applied index, without asking a quorum.
	Leader Consistency = "leader"
	// Strong is linearizable: a quorum confirms the leader first.
	Strong Consistency = "strong"

	// Weak and Eventual are for keys only. Weak reads from any replica, which says how old the answer may be.
	Weak Consistency = "weak"
	// Eventual takes any replica, and promises only that all replicas get equal.
	Eventual Consistency = "eventual"
)

// WithConsistency sets the consistency of a read, or the least that a write of a key must have.
func WithConsistency(c Consistency) Option { return query("consistency", string(c)) }

// WithMaxStale bounds the age of a stale read.
func WithMaxStale(d time.Duration) Option { return query("maxStale", d.String()) }

// WithIndex makes a read block until the state is newer than index, or until
// wait is over.
func WithIndex(index uint64, wait time.Duration) Option {
	return func(r *request) {
		r.query.Set("index", strconv.FormatUint(index, 10))
		r.query.Set("wait", wait.String())
		r.blocking = wait
	}
}

// ErrNotModified is the error of a read that has waited for a change in vain.
var ErrNotModified = errors.New("not modified")

// WithChange makes a read wait until the resource is another than the one that meta is of. If
// it has not changed when wait is over, the read ends with [ErrNotModified]. Listings other than
// [Client.ListShards] have no revision: they are read at once.
func WithChange(meta Meta, wait time.Duration) Option {
	return func(r *request) {
		if meta.Revision != 0 {
			header("If-None-Match", `"`+strconv.FormatUint(meta.Revision, 10)+`"`)(r)
			WithIndex(meta.Index, wait)(r)
		}
	}
}

// WithLimit sets the size of a page.
func WithLimit(n int) Option { return query("limit", strconv.Itoa(n)) }

// WithCursor asks for the page that a [List].Next names.
func WithCursor(next string) Option { return query("cursor", next) }

// WithFilter keeps the rows whose field has a value, such as "group", "web".
// An empty value filters nothing.
func WithFilter(field, value string) Option { return query(field, value) }

// WithLabel keeps the templates, groups, nodes or pools that have a label, given as "KEY=VALUE" or "KEY".
// If it is repeated, all labels must match.
func WithLabel(label string) Option {
	return func(r *request) { r.query.Add("label", label) }
}

// WithConfirm confirms dangerous changes of the named fields, such as "service.hosts". Without it, a replacement that
// removes a protection or a route is refused, and so is a new shard key over durable keys.
func WithConfirm(fields ...string) Option {
	return func(r *request) {
		for _, field := range fields {
			r.query.Add("confirm", field)
		}
	}
}

// WithForce removes a node that is alive.
func WithForce() Option { return query("force", "true") }

// WithReason says why a delete is done or a rollout begun; it is shown in activities and rollouts.
func WithReason(reason string) Option { return query("reason", reason) }

// IfRollout makes a pause, resume or rollback conditional on the id of the group's newest rollout; 0 is any.
func IfRollout(id int) Option { return query("rollout", strconv.Itoa(id)) }

// IfRevision makes a write conditional on the row's revision. A write that acts on no single resource refuses it.
func IfRevision(revision uint64) Option {
	return header("If-Match", `"`+strconv.FormatUint(revision, 10)+`"`)
}

// IfAbsent makes a write create only.
func IfAbsent() Option { return header("If-None-Match", "*") }

// WithIdempotencyKey gives a write its key. Without it the client makes one,
// which covers the client's own retries only.
func WithIdempotencyKey(key string) Option { return header(HeaderIdempotencyKey, key) }

// Once sends the request one time to one endpoint, whatever comes back.
func Once() Option { return func(r *request) { r.once = true } }

// Capture stores what the answer's headers say.
func Capture(m *Meta) Option { return func(r *request) { r.meta = m } }

func withBody(body []byte) Option { return func(r *request) { r.body = body } }

func unkeyed(r *request) { r.unkeyed = true }

func query(key, value string) Option {
	return func(r *request) {
		if value != "" {
			r.query.Set(key, value)
		}
	}
}

// WithHeader sets a header of the request.
func WithHeader(name, value string) Option { return header(name, value) }

func header(key, value string) Option {
	return func(r *request) {
		if value != "" {
			r.header.Set(key, value)
		}
	}
}

// request is one call before it is sent; it may be sent several times.
type request struct {
	file     *io.SectionReader // in place of body
	method   string
	path     string
	query    url.Values
	header   http.Header
	body     []byte
	meta     *Meta
	blocking time.Duration
	once     bool
	resumes  bool // the caller recovers from a body that breaks off; see [Client.guard]
	patient  bool // see [Client.bound]
	unkeyed  bool // a write that must not be applied twice, and has no Idempotency-Key
}

func newRequest(method, path string, opts []Option) *request {
	r := &request{method: method, path: path, query: url.Values{}, header: http.Header{}}
	for _, o := range opts {
		o(r)
	}
	return r
}

func metaOf(resp *http.Response) Meta {
	index, _ := strconv.ParseUint(resp.Header.Get(HeaderIndex), 10, 64)
	stale, _ := strconv.ParseInt(resp.Header.Get(HeaderStale), 10, 64)
	m := Meta{
		Status: resp.StatusCode, Index: index, ServedBy: resp.Header.Get(HeaderServedBy),
		Stale: time.Duration(stale) * time.Millisecond, RequestID: resp.Header.Get(HeaderRequestID),
		Superseded: resp.Header.Get(HeaderSuperseded) == "true",
		Warning:    resp.Header.Get(HeaderWarning),
	}
	if tag := resp.Header.Get("ETag"); len(tag) > 2 {
		m.Revision, _ = strconv.ParseUint(tag[1:len(tag)-1], 10, 64)
	}
	return m
}
