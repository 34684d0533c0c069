package proxy_test

import (
	"fmt"
	"net"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

const deleteItem = "DELETE /item HTTP/1.1\r\nHost: a.test\r\n\r\n"

// threeInstances runs instances that handle the first request of a connection, and counts those requests.
func (f *fleet) threeInstances(handle func(*rawConn)) *atomic.Int64 {
	var handled atomic.Int64
	for k := range 3 {
		f.script(fmt.Sprint("i", k), func(c *rawConn) {
			if strings.HasPrefix(c.head(), "DELETE") {
				handled.Add(1)
				handle(c)
			}
		})
	}
	return &handled
}

func (r reply) wantProblem(t *testing.T, status int, detail string) {
	t.Helper()
	if r.StatusCode != status || !strings.Contains(r.body, detail) {
		t.Fatalf("got %d %q, want %d with %q", r.StatusCode, r.body, status, detail)
	}
}

func TestAnsweredRequestIsNotRepeated(t *testing.T) {
	for name, tt := range map[string]struct{ response, detail string }{
		"not HTTP":        {"hello\r\n\r\n", "response is not valid: the status line"},
		"two lengths":     {"HTTP/1.1 200 OK\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\na", "Content-Length"},
		"bad chunk":       {"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n", "response is not valid: "},
		"head cut":        {"HTTP/1.1 200 OK\r\nContent-", "in the middle of its response"},
		"one byte":        {"H", "in the middle of its response"},
		"only an interim": {"HTTP/1.1 103 Early Hints\r\n\r\n", "in the middle of its response"},
		"endless interim": {strings.Repeat("HTTP/1.1 103 Early Hints\r\n\r\n", 20), "too many 1xx"},
		"unasked upgrade": {switched, "without an upgrade request"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFleet(t, fsm.Service{})
			handled := f.threeInstances(func(c *rawConn) { c.say(tt.response) })

			c := dial(t, f.addr)
			r := c.ask(deleteItem)
			for r.StatusCode < 200 {
				r = c.read("DELETE")
			}

			r.wantProblem(t, 502, tt.detail)
			if n := handled.Load(); n != 1 {
				t.Errorf("the request was handled %d times", n)
			}
		})
	}
}

func TestInvalidResponsesEjectNobody(t *testing.T) {
	f := newFleet(t, fsm.Service{Health: fsm.ServiceHealth{ConsecutiveFailures: 1}})
	f.threeInstances(func(c *rawConn) { c.say("hello\r\n\r\n") })
	for range 6 {
		f.ask(deleteItem).want(t, 502, "*")
	}
	f.wantEvents("ejection", 0)
}

func TestTimeoutsBoundAllAttempts(t *testing.T) {
	const short = fsm.Duration(50 * time.Millisecond)
	for name, tt := range map[string]struct {
		perTry, request fsm.Duration
		mostRetries     uint64
	}{
		"a timeout is not repeated":            {request: short},
		"nor with a longer perTryTimeout":      {perTry: 2 * short, request: short},
		"the second try gets only what's left": {perTry: 2 * short, request: 3 * short, mostRetries: 1},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFleet(t, fsm.Service{
				Timeouts: fsm.Timeouts{Request: tt.request, Connect: fsm.Duration(patience)}, Retry: fsm.Retry{PerTryTimeout: tt.perTry},
			})
			f.threeInstances(func(c *rawConn) { c.head() })

			f.ask(deleteItem).wantProblem(t, 504, "did not respond in time")
			if n := f.p.Event("web", "retry"); n > tt.mostRetries {
				t.Errorf("%d retries, want at most %d", n, tt.mostRetries)
			}
		})
	}
}

// leave closes the sending side of a client's connection.
func (c *client) leave() {
	if runtime.GOOS != "linux" {
		c.t.Skip("only Linux reports that a peer has closed a connection")
	}
	must(c.t, c.Conn.(*net.TCPConn).CloseWrite())
}

func TestRetryLooksAtTheClient(t *testing.T) {
	for name, tt := range map[string]struct {
		meanwhile func(*client)
		handled   int64
	}{
		"it has left":               {(*client).leave, 1},
		"it has sent more and left": {func(c *client) { c.send("GET"); c.leave() }, 1},
		"it has only sent more":     {func(c *client) { c.send("GET") }, 3},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFleet(t, fsm.Service{})
			crash := make(chan struct{})
			handled := f.threeInstances(func(c *rawConn) {
				select {
				case <-crash:
				case <-c.over:
				}
			})

			c := f.begin(deleteItem)
			eventually(t, "an instance has the request", func() bool { return handled.Load() == 1 })
			tt.meanwhile(c)
			eventually(t, "the proxy's socket knows", func() bool { return f.p.HasClientLeft() == (tt.handled == 1) })
			close(crash)

			c.read("DELETE").want(t, 502, "*")
			if n := handled.Load(); n != tt.handled {
				t.Errorf("the request was handled %d times, want %d", n, tt.handled)
			}
		})
	}
}

func TestQueuedRequestOfAGoneClientIsDropped(t *testing.T) {
	f := newFleet(t, fsm.Service{Timeouts: fsm.Timeouts{Queue: fsm.Duration(patience)}})
	c := f.begin(deleteItem)
	eventually(t, "the request waits", func() bool { return f.p.UnderWay().Waiting == 1 })
	c.leave()
	eventually(t, "the proxy's socket knows", f.p.HasClientLeft)

	handled := f.threeInstances(func(c *rawConn) { c.say(ok) })
	c.ended()
	if n := handled.Load(); n != 0 {
		t.Errorf("the request was handled %d times", n)
	}
	f.wantEvents("client_gone", 1)
}
