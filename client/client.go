package client

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// Limits of the client.
const (
	maxEndpoints    = 64
	maxAnswerBytes  = 64 << 20
	maxProblemBytes = 1 << 20
	attemptsEach    = 4 // attempts for each endpoint, at least
	minAttempts     = 6
	maxRetryAfter   = 5 * time.Second
)

// roundBackoff is the pause between two rounds over the endpoints.
var roundBackoff = async.Backoff{First: 20 * time.Millisecond, Max: time.Second}

// DefaultTimeout bounds one call, with all its attempts, when the context has
// no earlier deadline.
const DefaultTimeout = 15 * time.Second

// DefaultEndpoint is where `paceline dev` and a lone agent listen.
const DefaultEndpoint = "http://127.0.0.1:7700"

// Config is how to reach a cluster. The zero value is usable.
type Config struct {
	// Endpoints are base URLs or host:port of any nodes.
	Endpoints []string
	// Token is the bearer token. With one that the cluster has made, the client speaks TLS
	// to other machines, and only to nodes of that cluster. Without one, it takes that of
	// the user's own nodes on this machine.
	Token string
	// Timeout bounds one call; [DefaultTimeout] when 0. With one, or a deadline
	// of the context, a call waits for a leader as long; without, it fails soon.
	Timeout time.Duration
	// UserAgent is sent with every request.
	UserAgent string
	// HTTP is the client to use; nil for one with sensible limits.
	HTTP *http.Client
	// Dial connects to an endpoint in place of TCP, as through a tunnel. The client then trusts only the CA that its token identifies.
	// It has no effect with HTTP.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// Observe is told what the headers of each answer say; nil for nobody.
	Observe func(Meta)
}

// Client talks to a cluster. It is safe for concurrent use.
type Client struct {
	endpoints []string
	current   atomic.Uint32   // the endpoint that answered last
	isStale   atomic.Bool     // its last response came from an old state
	heard     []atomic.Uint64 // for each endpoint, a count that grows with whatever it sends
	token     string
	local     localTokens
	agent     string
	timeout   time.Duration
	patient   bool // the caller has set the timeout
	http      *http.Client
	observe   func(Meta)
}

// New makes a client. It does not connect.
func New(cfg Config) (*Client, error) {
	mark := fsm.TokenMark(cfg.Token)
	if len(cfg.Endpoints) == 0 {
		cfg.Endpoints = []string{strings.TrimPrefix(DefaultEndpoint, "http://")}
	}
	if len(cfg.Endpoints) > maxEndpoints {
		return nil, invalid("too many endpoints: %d (the limit is %d)", len(cfg.Endpoints), maxEndpoints)
	}
	c := &Client{token: cfg.Token, agent: cfg.UserAgent, timeout: cfg.Timeout, patient: cfg.Timeout > 0, http: cfg.HTTP, observe: cfg.Observe}
	for _, e := range cfg.Endpoints {
		base, err := endpoint(e, mark != nil)
		if err != nil {
			return nil, err
		}
		c.endpoints = append(c.endpoints, base)
	}
	c.heard = make([]atomic.Uint64, len(c.endpoints))
	if c.timeout <= 0 {
		c.timeout = DefaultTimeout
	}
	if c.http == nil {
		dial := (&net.Dialer{Timeout: 2 * time.Second, KeepAlive: 15 * time.Second}).DialContext
		if cfg.Dial != nil {
			dial = cfg.Dial
		}
		t := &http.Transport{
			DialContext:           dial,
			MaxIdleConnsPerHost:   256,
			IdleConnTimeout:       60 * time.Second,
			ExpectContinueTimeout: 10 * time.Second,
			TLSHandshakeTimeout:   5 * time.Second,
		}
		if mark != nil {
			t.DialTLSContext = trust{mark: mark, dial: dial, isTunnel: cfg.Dial != nil}.dialTLS
		}
		// A redirect would take the token elsewhere.
		c.http = &http.Client{Transport: t, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	}
	return c, nil
}

// Close drops the idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// Endpoints returns the base URLs of the client.
func (c *Client) Endpoints() []string { return append([]string(nil), c.endpoints...) }

// endpoint returns the base URL of a node. A token of the cluster, which is marked, never
// leaves the machine in plain text.
func endpoint(s string, marked bool) (string, error) {
	base := strings.TrimSpace(s)
	if !strings.Contains(base, "://") {
		scheme := "http://"
		if marked {
			scheme = "https://"
		}
		base = scheme + base
	}
	u, err := url.Parse(base)
	if err != nil || u.Host == "" || (u.Scheme != "http" && u.Scheme != "https") || strings.Trim(u.Path, "/") != "" {
		return "", invalid("endpoint %q must be host:port or http(s)://host:port", s)
	}
	if u.Hostname() == "" { // a node refuses a Host that is only a port
		u.Host = "localhost" + u.Host
	}
	if marked && u.Scheme == "http" && !isLocal(u.Host) {
		return "", invalid("endpoint %q would send the token in plain text; use https://%s", s, u.Host)
	}
	return u.Scheme + "://" + u.Host, nil
}

func invalid(format string, args ...any) *Problem {
	return &Problem{Title: "Invalid", Code: fsm.Invalid, Detail: fmt.Sprintf(format, args...)}
}

// call sends one request, retries it where that is safe, and decodes the
// answer into out unless out is nil.
func (c *Client) call(ctx context.Context, r *request, in, out any) error {
	if in != nil {
		body, err := json.Marshal(in)
		if err != nil {
			return invalid("cannot encode the request: %v", err)
		}
		r.body = body
		if r.header.Get("Content-Type") == "" {
			r.header.Set("Content-Type", "application/json")
		}
	}
	resp, body, err := c.fetch(ctx, r)
	switch {
	case resp == nil:
		return err
	case resp.StatusCode == http.StatusNotModified:
		return ErrNotModified
	case out == nil || resp.StatusCode == http.StatusNoContent:
		return nil // even if the body broke off
	case err != nil:
		return err
	}
	if err := json.Unmarshal(body, out); err != nil {
		return &Problem{
			Title: "Bad response", Code: fsm.Internal, Status: resp.StatusCode,
			Detail: fmt.Sprintf("unexpected response from %s: %v", resp.Request.URL.Host, err),
			Hint:   "check that this address is the API of a Paceline node", cause: err,
		}
	}
	return nil
}

// bound limits the time of one call. A call whose caller has set the limit uses
// all of it to wait for a leader.
func (c *Client) bound(ctx context.Context, r *request) (context.Context, context.CancelFunc) {
	_, bounded := ctx.Deadline()
	r.patient = bounded || c.patient
	return context.WithTimeout(ctx, c.timeout+r.blocking)
}

// send tries the endpoints until one answers with success or with an error
// that another attempt cannot change. The caller closes the body.
func (c *Client) send(ctx context.Context, r *request) (*http.Response, error) {
	if r.method != http.MethodGet && !r.unkeyed && r.header.Get(HeaderIdempotencyKey) == "" {
		r.header.Set(HeaderIdempotencyKey, ulid.Make().String())
	}
	if r.isBlockingRead() {
		c.leaveStaleNode(ctx)
	}

	at, begun := c.current.Load(), time.Now()
	backoff := roundBackoff.First
	failed := failures{write: r.isWrite()}
	attempts := max(minAttempts, attemptsEach*len(c.endpoints))
	for attempt := 0; attempt < attempts || r.patient && failed.noLeader(); attempt++ {
		leaderless := failed.leaderless(begun)
		if attempt > 0 && attempt%len(c.endpoints) == 0 { // a full round is tried at once
			if failed.onlyForeign() {
				break
			}
			wait := async.Jitter(backoff)
			if !leaderless {
				wait = max(wait, time.Duration(failed.told.RetryAfterMs)*time.Millisecond)
			}
			backoff = roundBackoff.Next(backoff)
			if !async.Sleep(ctx, min(wait, maxRetryAfter)) {
				break
			}
		}
		n := at % uint32(len(c.endpoints))
		if leaderless && !c.ready(ctx, n) {
			at = n + 1 // it would only wait for a leader once more
			continue
		}
		r.shortenWait(time.Since(begun) - c.timeout/2)
		resp, problem := c.once(ctx, n, r)
		if problem == nil {
			c.current.Store(n)
			c.isStale.Store(metaOf(resp).Stale > staleAge)
			if r.method != http.MethodDelete && resp.StatusCode == http.StatusNoContent && resp.Header.Get(HeaderSuperseded) != "" {
				drain(resp.Body)
				return nil, removedSince()
			}
			return resp, nil
		}
		failed.add(problem)
		c.leaveUnresponsive(n, r, problem)
		isGatewayError := problem.RequestID == "" && problem.Status >= 500
		mayApplyTwice := failed.write && r.unkeyed && (problem.mayApply() || isGatewayError)
		if r.once || !problem.retryable() || ctx.Err() != nil || mayApplyTwice {
			break
		}
		at = n + 1
	}
	return nil, failed.problem()
}

// once sends the request to one endpoint. A node of this machine may have a new token.
func (c *Client) once(ctx context.Context, n uint32, r *request) (*http.Response, *Problem) {
	base := c.endpoints[n]
	if c.token != "" {
		return c.onceWith(ctx, c.token, n, r)
	}
	token := c.local.of(base, false)
	resp, problem := c.onceWith(ctx, token, n, r)
	if problem != nil && problem.Status == http.StatusUnauthorized {
		if next := c.local.of(base, true); next != token {
			return c.onceWith(ctx, next, n, r)
		}
	}
	return resp, problem
}

func (c *Client) onceWith(ctx context.Context, token string, n uint32, r *request) (*http.Response, *Problem) {
	target := c.endpoints[n] + r.path
	if len(r.query) > 0 {
		target += "?" + r.query.Encode()
	}
	req, err := http.NewRequestWithContext(ctx, r.method, target, bytes.NewReader(r.body))
	if err != nil {
		return nil, invalid("%v", err)
	}
	if r.file != nil {
		req.Body, req.GetBody, req.ContentLength = io.NopCloser(io.NewSectionReader(r.file, 0, r.file.Size())), nil, r.file.Size()
		req.Header.Set("Expect", "100-continue") // a refusal comes before the bytes
	}
	req.Header.Set(HeaderFeatureLevel, strconv.Itoa(fsm.NewestLevel))
	maps.Copy(req.Header, r.header)
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	if c.agent != "" {
		req.Header.Set("User-Agent", c.agent)
	}

	var resp *http.Response
	if isRepeatable := !r.unkeyed || !r.isWrite(); isRepeatable && r.file == nil { // an upload can starve the guard's probe
		resp, err = c.guard(req, n, r.resumes, c.http.Do)
	} else {
		resp, err = c.http.Do(req)
	}
	if err != nil {
		return nil, unreachable(ctx, req.URL.Host, err)
	}
	if c.observe != nil {
		c.observe(metaOf(resp))
	}
	if r.meta != nil {
		*r.meta = metaOf(resp)
	}
	if resp.StatusCode < 400 {
		return resp, nil
	}
	defer drain(resp.Body)
	return nil, problemOf(resp)
}

// removedSince says that there is no row to return for a write that was sent
// again.
func removedSince() *Problem {
	return &Problem{
		Title: "Already deleted", Code: fsm.NotFound, Status: http.StatusNoContent,
		Detail: "the write was applied, but the resource has since been deleted",
		Hint:   "to write it again, send it with a new Idempotency-Key",
	}
}

// problemOf reads the problem document of an answer.
func problemOf(resp *http.Response) *Problem {
	body, _ := io.ReadAll(io.LimitReader(resp.Body, maxProblemBytes))
	p := &Problem{}
	if json.Unmarshal(body, p) == nil && p.Code != "" {
		p.Status = resp.StatusCode
		return p
	}
	p = &Problem{
		Title: http.StatusText(resp.StatusCode), Status: resp.StatusCode, Code: fsm.Internal,
		Detail: fmt.Sprintf("%s returned %s without a problem document", resp.Request.URL.Host, resp.Status),
		Hint:   "check that this address is the API of a Paceline node",
	}
	if resp.StatusCode == http.StatusBadGateway || resp.StatusCode == http.StatusServiceUnavailable {
		p.Code = fsm.Unavailable
	}
	return p
}

// unreachable describes a transport error, or the caller's own deadline.
func unreachable(ctx context.Context, host string, err error) *Problem {
	if errors.Is(ctx.Err(), context.Canceled) {
		return &Problem{Title: "Interrupted", Code: CodeTimeout, cause: ctx.Err(), Detail: fmt.Sprintf("interrupted while waiting for %s", host)}
	}
	if ctx.Err() != nil {
		return &Problem{
			Title: "Timeout", Code: CodeTimeout, cause: ctx.Err(),
			Detail: fmt.Sprintf("timed out waiting for %s", host),
			Hint:   "a node may be down or overloaded; see: paceline status",
		}
	}
	if u, is := errors.AsType[*url.Error](err); is {
		err = u.Err
	}
	hint := "check that a node is running there, or specify other nodes with --endpoint or PACELINE_ENDPOINTS"
	var unknown x509.UnknownAuthorityError
	if errors.Is(err, ErrOtherCluster) {
		hint = "this is a different cluster, or its access was reset after the token was created; log in again with a new token: paceline login https://" + host
	} else if errors.As(err, &unknown) {
		hint = "log in with a token issued by the cluster, which identifies its CA: paceline login https://" + host
	}
	return &Problem{
		Title: "Unreachable", Code: CodeUnreachable, cause: err,
		Detail: fmt.Sprintf("cannot reach %s: %v", host, err), Hint: hint,
	}
}

// drain lets a connection be used again.
func drain(body io.ReadCloser) {
	_, _ = io.Copy(io.Discard, io.LimitReader(body, 64<<10))
	_ = body.Close()
}
