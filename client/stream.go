package client

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"iter"
	"net/http"
	"regexp"
	"strconv"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/pacelinehq/paceline/internal/async"
)

// maxEventLine bounds one line of an event stream.
const maxEventLine = 1 << 20

// Events follows the events after the one named by lastID, or the new ones
// when lastID is empty. The stream goes on at another endpoint, at the same
// place, when one fails or loses the cluster; it ends with ctx, or with an error that lasts. An
// event of type [EventReset] says that some were missed. One of type [EventStale] reports the
// loss of the cluster, once until a node has contact again.
func (c *Client) Events(ctx context.Context, lastID string, opts ...Option) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		last := lastID
		isLossReported := false
		use := func(e Event) bool {
			if e.Type != EventStale {
				isLossReported = false
				return yield(e, nil)
			}

			c.isStale.Store(true)
			if isLossReported {
				return true
			}
			isLossReported = true
			return yield(e, nil)
		}

		for ctx.Err() == nil {
			c.leaveStaleNode(ctx)
			r := newRequest(http.MethodGet, path("events"), opts)
			r.resumes = true
			r.header.Set("Accept", "text/event-stream")
			if last != "" {
				r.header.Set("Last-Event-ID", last)
			}
			resp, err := c.send(ctx, r)
			if err != nil {
				if ctx.Err() == nil {
					yield(Event{}, err)
				}
				return
			}
			if metaOf(resp).Stale <= staleAge {
				isLossReported = false
			}

			seen := func(id string) { last = id }
			goOn := readEvents(resp.Body, seen, use)
			_ = resp.Body.Close()
			if !goOn || !async.Sleep(ctx, roundBackoff.First) {
				return
			}
		}
	}
}

// readEvents reads a stream until it ends (true) or the consumer has enough
// (false). An id without an event is the place where the stream began.
func readEvents(body io.Reader, seen func(id string), use func(Event) bool) bool {
	lines := bufio.NewScanner(body)
	lines.Buffer(make([]byte, 0, 4096), maxEventLine)
	for lines.Scan() {
		if id, ok := bytes.CutPrefix(lines.Bytes(), []byte("id: ")); ok {
			seen(string(id))
			continue
		}
		data, ok := bytes.CutPrefix(lines.Bytes(), []byte("data:"))
		if !ok {
			continue
		}
		var e Event
		if json.Unmarshal(data, &e) != nil {
			continue
		}
		if !use(e) {
			return false
		}
	}
	return true
}

// LogOptions says which part of an instance's log to read.
type LogOptions struct {
	// Tail is the number of last lines; 0 for the server's default.
	Tail int
	// Offset continues at a place in the log; below 0 means none.
	Offset int64
	// Follow goes on while the instance lives.
	Follow bool
	// Since leaves out lines that are known to be older. Without Tail, all newer lines are read.
	Since time.Time
	// Timestamps begins each line with its time (RFC 3339, UTC), or with "-" if that is unknown, and a space.
	Timestamps bool
}

// Log is the output of an instance.
type Log struct {
	io.ReadCloser
	// Offset is the place in the log after what was read: reading may go on there. With
	// Since or Timestamps and without Follow, it is always the place after the whole response.
	Offset int64

	// isFixed is set if Offset does not move. With isStamped, lines begin with timestamps,
	// which it does not count; inText is set between a timestamp and the end of its line.
	isFixed, isStamped, inText bool
}

// Read implements [io.Reader].
func (l *Log) Read(p []byte) (int, error) {
	n, err := l.ReadCloser.Read(p)
	switch {
	case l.isFixed:
	case l.isStamped:
		l.countText(p[:n])
	default:
		l.Offset += int64(n)
	}
	return n, err
}

// countText moves Offset by the bytes that are not timestamps.
func (l *Log) countText(read []byte) {
	for _, c := range read {
		if !l.inText {
			l.inText = c == ' '
			continue
		}
		l.Offset++
		l.inText = c != '\n'
	}
}

// InstanceLogs reads an instance's output. The caller closes it.
func (c *Client) InstanceLogs(ctx context.Context, id string, o LogOptions, opts ...Option) (*Log, error) {
	r := newRequest(http.MethodGet, path("instances", id, "logs"), opts)
	if o.Tail > 0 {
		r.query.Set("tail", strconv.Itoa(o.Tail))
	}
	if o.Offset > 0 {
		r.query.Set("offset", strconv.FormatInt(o.Offset, 10))
	}
	if o.Follow {
		r.query.Set("follow", "true")
		r.resumes = true
	}
	if !o.Since.IsZero() {
		r.query.Set("since", strconv.FormatInt(max(1, o.Since.UnixMilli()), 10))
	}
	if o.Timestamps {
		r.query.Set("timestamps", "true")
	}
	resp, err := c.send(ctx, r)
	if err != nil {
		return nil, err
	}
	begin, _ := strconv.ParseInt(resp.Header.Get(HeaderLogOffset), 10, 64)
	isFixed := !o.Follow && (o.Timestamps || !o.Since.IsZero())
	if !o.Follow && !isFixed { // it is the place after the answer
		begin -= max(resp.ContentLength, 0)
	}
	return &Log{ReadCloser: resp.Body, Offset: begin, isFixed: isFixed, isStamped: o.Timestamps}, nil
}

// SaveSnapshot reads a snapshot of the whole state. The caller closes it.
func (c *Client) SaveSnapshot(ctx context.Context) (io.ReadCloser, error) {
	return c.open(ctx, newRequest(http.MethodGet, path("cluster", "snapshot"), nil))
}

// RestoreSnapshot replaces the whole state. The snapshot is read once, so that
// only the present endpoint is tried. The recovery key opens the secrets of another cluster; it
// may be "".
func (c *Client) RestoreSnapshot(ctx context.Context, snapshot io.Reader, recoveryKey string) (*Done, error) {
	base := c.endpoints[c.current.Load()]
	req, err := http.NewRequestWithContext(ctx, http.MethodPut, base+path("cluster", "snapshot"), snapshot)
	if err != nil {
		return nil, invalid("%v", err)
	}
	req.Header.Set("Content-Type", "application/octet-stream")
	if recoveryKey != "" {
		req.Header.Set(HeaderRecoveryKey, recoveryKey)
	}
	req.Header.Set(HeaderIdempotencyKey, ulid.Make().String())
	if token := cmp.Or(c.token, c.local.of(base, true)); token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return nil, unreachable(ctx, req.URL.Host, err)
	}
	defer drain(resp.Body)
	if resp.StatusCode >= 400 {
		return nil, problemOf(resp)
	}
	done := &Done{}
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxAnswerBytes)).Decode(done); err != nil {
		return nil, unreachable(ctx, req.URL.Host, err)
	}
	return done, nil
}

func (c *Client) open(ctx context.Context, r *request) (io.ReadCloser, error) {
	resp, err := c.send(ctx, r)
	if err != nil {
		return nil, err
	}
	return resp.Body, nil
}

// Answer is the answer to a raw request.
type Answer struct {
	Meta
	ContentType string
	Body        []byte
}

// storeWrites matches the writes that the nodes' stores serve, which refuse an Idempotency-Key.
var storeWrites = regexp.MustCompile(`^/v1/(keyspaces/[^/?]+/(keys/|(import|reshard|reshard/plan|recover)(\?|$))|stores/salvage(\?|$))`)

// Raw sends any request: path begins with "/", body may be nil.
func (c *Client) Raw(ctx context.Context, method, path string, body []byte, opts ...Option) (*Answer, error) {
	r := newRequest(method, path, opts)
	r.body = body
	r.unkeyed = method != http.MethodGet && storeWrites.MatchString(path)
	if len(body) > 0 && r.header.Get("Content-Type") == "" {
		r.header.Set("Content-Type", "application/json")
	}
	resp, data, err := c.fetch(ctx, r)
	if err != nil {
		return nil, err
	}
	return &Answer{Meta: metaOf(resp), ContentType: resp.Header.Get("Content-Type"), Body: data}, nil
}

// fetch sends a request and reads the whole body of its response. It repeats a GET whose body breaks off, once for each
// other endpoint. If only the body is missing, it returns the response with the error.
func (c *Client) fetch(ctx context.Context, r *request) (*http.Response, []byte, error) {
	ctx, cancel := c.bound(ctx, r)
	defer cancel()

	r.resumes = true
	for attempt := 1; ; attempt++ {
		resp, err := c.send(ctx, r)
		if err != nil {
			return nil, nil, err
		}

		n := c.current.Load()
		data, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswerBytes))
		drain(resp.Body)
		if err == nil {
			return resp, data, nil
		}

		problem := unreachable(ctx, resp.Request.URL.Host, err)
		c.leaveUnresponsive(n, r, problem)
		if r.method != http.MethodGet || r.once || ctx.Err() != nil || attempt == len(c.endpoints) {
			return resp, nil, problem
		}
	}
}

// WaitFor reads again and again, blocking on the server between the reads,
// until done says so. The first read sees a state that has at least the given
// index (0 for any), and each later read one that is newer than the last.
func WaitFor[T any](ctx context.Context, index uint64, read func(context.Context, ...Option) (*T, error), done func(*T) bool) (*T, error) {
	const each = 5 * time.Second
	var meta Meta
	opts := []Option{Capture(&meta)}
	if index > 0 {
		opts = append(opts, WithIndex(index-1, each))
	}
	for {
		v, err := read(ctx, opts...)
		if err != nil {
			return v, err
		}
		if done(v) {
			return v, nil
		}
		if ctx.Err() != nil {
			return v, unreachable(ctx, "the cluster", ctx.Err())
		}
		opts = []Option{Capture(&meta), WithIndex(meta.Index, each)}
	}
}
