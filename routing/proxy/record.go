package proxy

import (
	"errors"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"os"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/problem"
)

// AccessRecorder keeps the access logs of services.
type AccessRecorder interface {
	// RecordAccess is called as each request ends, concurrently, and must not block. The record's slices are valid
	// only during the call.
	RecordAccess(AccessRecord)
}

// AccessRecord is one request. It has no query and no password.
type AccessRecord struct {
	// Group is empty if the request was for no service. GroupCreated tells it from earlier groups of its name.
	Group        string
	GroupCreated time.Time

	Client netip.Addr
	// User is whom basic authentication has admitted.
	User                          string
	Method, Host, Path, UserAgent []byte

	// Status is 0 if no response has begun. Bytes are those of the instance's body.
	Status   int
	Bytes    int64
	Duration time.Duration
	// Instance was asked last, if any was.
	Instance string
	// Shard is the shard of the request's key, if HasShard is set.
	Shard    int
	HasShard bool
	// Reason is why the proxy has responded itself, or why the response broke off.
	Reason string
	// TraceID is from the request's traceparent, if that is valid.
	TraceID []byte
	// TurnID is set if the request was a turn of a durable key.
	TurnID string
}

// record ends a client's request that was admitted. It counts the request, and logs it.
func (x *exchange) record() {
	if x.bodyCopy != nil {
		x.bodyCopy.close()
	}
	x.finish()
	x.w.visit.t.stats.inflight.Add(-1) // x.t may be a later plan's

	status := x.status
	if x.isAccepted { // its 504 is no failure of the service
		status = http.StatusAccepted
	}
	x.t.stats.count(status, x.latency)
	if status == http.StatusTooManyRequests {
		x.t.events.throttled.Add(1)
	}
	x.t.stats.received.Add(uint64(max(x.received, 0)))
	if x.upload != nil {
		x.t.stats.sent.Add(uint64(max(x.upload.n, 0)))
	} else {
		x.t.stats.sent.Add(uint64(len(x.w.body)))
	}
	if x.err != nil && !errors.Is(x.err, errClientGone) {
		x.t.stats.failures.Add(1)
	}
	x.log()
}

// countOwnResponse keeps the proxy's own refusal of an admitted request out of the instances' throughput. Unless a full queue
// is the reason, the request is no load either, because no instance would have got it.
func (x *exchange) countOwnResponse(status int) {
	if status >= http.StatusInternalServerError || status == http.StatusTooManyRequests {
		return
	}

	x.t.events.ownResponses.Add(1)
	x.w.visit.t.arrivals.Retract()
}

// log records a request that was admitted.
func (x *exchange) log() {
	isSampled := x.p.samples(x.status >= 500 || x.err != nil)
	if !isSampled && !x.w.visit.isRecorded() {
		return
	}

	r := x.w.record(x.client, x.status, x.reason)
	r.Bytes, r.TurnID = x.received, x.shard.turnID
	r.Shard, r.HasShard = x.shard.tenure.shard, x.shard.tenure.keyspace != ""
	if x.up != nil {
		r.Instance = x.up.Instance
	}
	if r.Reason == "" && x.err != nil {
		r.Reason = x.err.Error()
	}
	x.w.visit.keep(&r)
	if isSampled {
		x.logSample(&r)
	}
}

// logSample writes a request to the node's own log.
func (x *exchange) logSample(r *AccessRecord) {
	attrs := append(r.attrs(), slog.Duration("head", x.latency))
	if x.attempts.Retries() > 0 {
		attrs = append(attrs, slog.Int("retries", x.attempts.Retries()))
	}
	if x.err != nil {
		attrs = append(attrs, slog.String("err", x.err.Error()))
	}
	x.p.log.LogAttrs(x.p.life, slog.LevelInfo, "request", attrs...)
}

// logDeclined records a request to which the proxy has responded without asking an instance.
func (w *work) logDeclined(a *problem.Response) {
	from := w.visit.from
	if from == nil {
		return
	}
	isSampled := from.p.samples(a.Status >= 500)
	if !isSampled && !w.visit.isRecorded() {
		return
	}

	r := w.record(from.clientOf(&w.req), a.Status, a.Message)
	w.visit.keep(&r)
	if isSampled {
		from.p.log.LogAttrs(from.p.life, slog.LevelInfo, "request", append(r.attrs(), slog.String("reason", a.Message))...)
	}
}

// samples reports whether a request goes into the node's own log: a share of them, and all that failed.
func (e *env) samples(hasFailed bool) bool {
	share := e.cfg.AccessLog
	return share > 0 && (hasFailed || rand.Float64() < share)
}

// isRecorded reports whether the request goes into the access log of its service.
func (v *visit) isRecorded() bool { return v.t != nil && v.t.stamp.isRecorded }

func (v *visit) keep(r *AccessRecord) {
	if v.isRecorded() {
		v.from.p.cfg.Recorder.RecordAccess(*r)
	}
}

// record describes the request that has just ended.
func (w *work) record(client netip.Addr, status int, reason string) AccessRecord {
	v, req := &w.visit, &w.req
	r := AccessRecord{
		Client: client, User: v.user, Method: req.Method, Host: req.Host, Path: req.Path, UserAgent: http1.Lookup(req.Fields, "User-Agent"),
		Status: status, Duration: v.from.now() - v.began, Reason: reason, TraceID: traceIDOf(req),
	}
	if v.t != nil {
		r.Group, r.GroupCreated = v.t.group, v.t.created
	}
	return r
}

// traceIDOf returns nil unless a request has exactly one traceparent, which is valid.
func traceIDOf(req *http1.Request) []byte {
	var value []byte
	count := 0
	for i := range req.Fields {
		if f := &req.Fields[i]; http1.EqualName(f.Name, durablekeys.TraceHeader) {
			value = f.Value
			count++
		}
	}

	if count != 1 {
		return nil
	}
	return durablekeys.TraceIDIn(value)
}

func (r *AccessRecord) attrs() []slog.Attr {
	attrs := []slog.Attr{
		slog.String("group", r.Group), slog.String("method", string(r.Method)), slog.String("host", string(r.Host)),
		slog.String("path", string(r.Path)), slog.Int("status", r.Status), slog.Int64("bytes", r.Bytes),
		slog.Duration("total", r.Duration), slog.Any("client", r.Client),
	}
	if r.Instance != "" {
		attrs = append(attrs, slog.String("instance", r.Instance))
	}
	if r.HasShard {
		attrs = append(attrs, slog.Int("shard", r.Shard))
	}
	if len(r.TraceID) > 0 {
		attrs = append(attrs, slog.String("trace", string(r.TraceID)))
	}
	if r.TurnID != "" {
		attrs = append(attrs, slog.String("turn", r.TurnID))
	}
	return attrs
}

func isTimeout(err error) bool { return errors.Is(err, os.ErrDeadlineExceeded) }
