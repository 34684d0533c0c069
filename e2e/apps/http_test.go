//go:build linux

package apps_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

// A slow upload takes three seconds, well over the second for which a drain waits in any case.
const (
	uploadPiece = 16 << 10
	uploadBytes = 20 * uploadPiece
	uploadPause = 150 * time.Millisecond
)

// chunked is the length of a body that is sent without Content-Length.
const chunked = -1

// caller is one client with one connection. It does not use [http.Transport], which
// would hide failures by sending idempotent requests again.
type caller struct {
	load   *load
	host   string
	conn   net.Conn
	reader *bufio.Reader
}

func (l *load) newCaller(app *application) *caller { return &caller{load: l, host: app.host} }

func (c *caller) close() {
	if c.conn != nil {
		_ = c.conn.Close()
		c.conn = nil
	}
}

// connect opens a connection unless there is one. Until release is called, the end of ctx closes it.
func (c *caller) connect(ctx context.Context) (release func() bool, err error) {
	if c.conn == nil {
		c.conn, err = new(net.Dialer).DialContext(ctx, "tcp", c.load.address)
		if err != nil {
			return nil, err
		}
		c.reader = bufio.NewReader(c.conn)
	}

	conn := c.conn
	return context.AfterFunc(ctx, func() { _ = conn.Close() }), nil
}

func (c *caller) newRequest(method, path, id string) *http.Request {
	return &http.Request{Method: method, Host: c.host, URL: &url.URL{Path: path}, Header: http.Header{"X-Request-Id": {id}}}
}

// roundTrip sends a request on the open connection, and reads the head of the response.
func (c *caller) roundTrip(req *http.Request) (*http.Response, error) {
	err := req.Write(c.conn)
	if err != nil {
		return nil, fmt.Errorf("sending: %w", err)
	}
	return http.ReadResponse(c.reader, req)
}

// expect sends a request, and fails unless the response has the status and its body matches.
func (c *caller) expect(ctx context.Context, req *http.Request, status int, body *regexp.Regexp) error {
	release, err := c.connect(ctx)
	if err != nil {
		return err
	}
	defer release()

	resp, err := c.roundTrip(req)
	if err != nil {
		c.close()
		return err
	}

	got, err := io.ReadAll(resp.Body)
	if err != nil || resp.Close {
		c.close()
	}
	if err == nil && (resp.StatusCode != status || !body.Match(got)) {
		return fmt.Errorf("%s: %.300q", resp.Status, got)
	}
	return err
}

// request returns a sender of a request without a body.
func request(method, path string, status int, body string) sender {
	pattern := regexp.MustCompile(body)
	return func(ctx context.Context, c *caller, id string) error {
		return c.expect(ctx, c.newRequest(method, path, id), status, pattern)
	}
}

// slowPost returns a sender of a slow upload. Its length is uploadBytes or chunked.
func slowPost(path string, length int64, status int, body string) sender {
	pattern := regexp.MustCompile(body)
	return func(ctx context.Context, c *caller, id string) error {
		req := c.newRequest(http.MethodPost, path, id)
		req.ContentLength = length
		req.Body = io.NopCloser(&slowBody{ctx: ctx, began: time.Now()})
		return c.expect(ctx, req, status, pattern)
	}
}

// slowBody has uploadBytes. It keeps to a schedule, so that a busy machine does not add up delays.
type slowBody struct {
	ctx   context.Context
	began time.Time
	sent  int
}

func (b *slowBody) Read(p []byte) (int, error) {
	if b.sent == uploadBytes {
		return 0, io.EOF
	}

	due := b.began.Add(time.Duration(b.sent/uploadPiece) * uploadPause)
	if !async.Sleep(b.ctx, time.Until(due)) {
		return 0, b.ctx.Err()
	}

	n := min(len(p), uploadPiece-b.sent%uploadPiece)
	clear(p[:n])
	b.sent += n
	return n, nil
}
