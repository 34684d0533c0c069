package proxy_test

import (
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

const eventsHead = "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\n\r\n"

// doFunc sends a request in one protocol.
type doFunc = func(method, path string, body io.Reader) (*http.Response, error)

func TestHeadComesBeforeTheBody(t *testing.T) {
	eachProtocol(t, fsm.Service{}, func(t *testing.T, f *fleet, do doFunc, _ roundTripper) {
		parts := make(chan string, 1)
		f.script("i1", func(c *rawConn) {
			for c.head() != "" {
				c.say(<-parts)
				select {
				case rest := <-parts:
					c.say(rest)
				case <-c.over:
				}
			}
		})

		for head, rest := range map[string]string{
			eventsHead: "2\r\nok\r\n0\r\n\r\n",
			"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n":               "ok",
			"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n": "ok\r\n0\r\n\r\n",
		} {
			parts <- head
			resp, err := do("GET", "/", nil)
			must(t, err)

			parts <- rest
			got := statusAndBody(resp, nil)
			if got != "200 ok" {
				t.Errorf("%q: got %q", head, got)
			}
		}
	})
}

func TestEventStreamOutlastsTheStallTimeout(t *testing.T) {
	t.Parallel()
	const stall = 50 * time.Millisecond
	s := neverEjected
	s.Timeouts.Stall = fsm.Duration(stall)
	eachProtocol(t, s, func(t *testing.T, f *fleet, do doFunc, _ roundTripper) {
		f.script("i1", func(c *rawConn) {
			c.head()
			c.say(eventsHead + "1\r\no\r\n")
			<-time.After(3 * stall)
			c.say("1\r\nk\r\n0\r\n\r\n")
		})

		// On a busy machine, so short a timeout may also end a write.
		eventually(t, "a quiet stream survives", func() bool { return statusAndBody(do("GET", "/", nil)) == "200 ok" })
	})
}

func TestEventStreamEndsAtTheTunnelTimeout(t *testing.T) {
	s := fsm.Service{Timeouts: fsm.Timeouts{Stall: fsm.Duration(time.Hour), Tunnel: fsm.Duration(20 * time.Millisecond)}}
	eachProtocol(t, s, func(t *testing.T, f *fleet, do doFunc, _ roundTripper) {
		f.script("i1", answers(eventsHead))
		resp, err := do("GET", "/", nil)
		must(t, err)

		f.quiet()
		if t.Failed() {
			t.FailNow()
		}
		got := statusAndBody(resp, nil)
		if got != "" {
			t.Errorf("the stream looks complete: %q", got)
		}
	})
}

func TestEventStreamEndsWithItsClient(t *testing.T) {
	s := fsm.Service{Timeouts: fsm.Timeouts{Stall: fsm.Duration(time.Hour)}}
	eachProtocol(t, s, func(t *testing.T, f *fleet, do doFunc, _ roundTripper) {
		f.script("i1", answers(eventsHead))
		resp, err := do("GET", "/", nil)
		must(t, err)
		must(t, resp.Body.Close())

		f.quiet()
		f.wantFailures("i1", 0)
	})
}

// The watch for the client's end loses no request.
func TestRequestsAfterAnEventStream(t *testing.T) {
	f := newFleet(t, fsm.Service{})
	release := make(chan bool, 1)
	f.script("i1", func(c *rawConn) {
		for c.head() != "" {
			c.say(eventsHead)
			select {
			case <-release:
			case <-c.over:
			}
			c.say("0\r\n\r\n")
		}
	})

	c := f.begin(get)
	for _, isPipelined := range []bool{true, false, true, false} {
		c.expect(eventsHead)
		if isPipelined {
			c.send(get)
		}
		release <- true
		c.expect("0\r\n\r\n")
		if !isPipelined {
			c.send(get)
		}
	}
	release <- true
	c.read("GET").want(t, 200, "")
}
