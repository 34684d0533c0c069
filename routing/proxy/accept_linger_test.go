package proxy_test

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/http2"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/proxy"
)

const unauthorized = "HTTP/1.1 401 Unauthorized\r\nContent-Length: 2\r\n\r\nno"

func withLinger(total, pause time.Duration) option {
	return withTiming(func(p *proxy.Proxy) { p.LingerFor(total, pause) })
}

// refusesEarly responds before it has read the body.
func refusesEarly(c *rawConn) {
	c.head()
	c.say(unauthorized)
	<-c.over
}

// Many clients write their whole body before they read.
func TestRefusedUploadSeesItsResponse(t *testing.T) {
	const size = 24 << 20 // more than the sockets hold
	piece := make([]byte, 1<<20)
	for _, tt := range []struct {
		name, framing string
		maxBodyMiB    int
		instance      func(*rawConn)
		status        int
	}{
		{"too large by its length", fmt.Sprint("Content-Length: ", size, "\r\n\r\n"), 1, answers(ok), 413},
		{"too large, and the last request", fmt.Sprint("Connection: close\r\nContent-Length: ", size, "\r\n\r\n"), 1, answers(ok), 413},
		{"too large in chunks, and the last request", fmt.Sprintf("Connection: close\r\nTransfer-Encoding: chunked\r\n\r\n%x\r\n", size), 1, func(c *rawConn) { <-c.over }, 413},
		{"too large in chunks", fmt.Sprintf("Transfer-Encoding: chunked\r\n\r\n%x\r\n", size), 1, func(c *rawConn) { <-c.over }, 413},
		{"the instance refuses", fmt.Sprint("Content-Length: ", size, "\r\n\r\n"), 0, refusesEarly, 401},
		{"the instance refuses and closes", fmt.Sprint("Content-Length: ", size, "\r\n\r\n"), 0, answersOnce(unauthorized), 401},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := newFleet(t, fsm.Service{Limits: fsm.ServiceLimits{MaxBodyMiB: tt.maxBodyMiB}}, withLinger(time.Hour, time.Hour))
			f.script("i1", tt.instance)
			c := f.begin("POST / HTTP/1.1\r\nHost: a.test\r\n" + tt.framing)
			for range size / len(piece) {
				_, err := c.Write(piece)
				must(t, err)
			}

			c.read("POST").want(t, tt.status, "*")
			f.quiet() // although the connection lingers
		})
	}
}

func TestLingeringIsBounded(t *testing.T) {
	const short = 20 * time.Millisecond
	const request = "POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 99999999\r\n\r\n"
	s := fsm.Service{Limits: fsm.ServiceLimits{MaxBodyMiB: 1}}

	f := newFleet(t, s, withLinger(time.Hour, short))
	f.begin(request).read("POST").want(t, 413, "*")
	eventually(t, "a silent client is closed", func() bool { return f.p.UnderWay().Conns == 0 })

	f = newFleet(t, s, withLinger(short, time.Hour))
	c := f.begin(request)
	eventually(t, "a client that goes on is closed", func() bool {
		_, err := io.WriteString(c, "x")
		return err != nil
	})
}

// curl drops a response that arrives together with a reset. It ends its stream when it sees the status.
func TestRefusedStreamIsNotResetAtOnce(t *testing.T) {
	for status, maxBodyMiB := range map[string]int{"413": 1, "401": 0} {
		t.Run(status, func(t *testing.T) {
			f := newFleet(t, fsm.Service{Limits: fsm.ServiceLimits{MaxBodyMiB: maxBodyMiB}}, withLinger(time.Hour, time.Hour))
			f.script("i1", refusesEarly)
			fr, head := h2frames(t, f)
			head(false, ":method", "POST", ":scheme", "http", ":path", "/", ":authority", "a.test", "content-length", "9999999")
			must(t, fr.WriteData(1, false, []byte(strings.Repeat("x", 1000))))
			got := outcome(t, fr)
			if got != status {
				t.Fatalf("got %s", got)
			}

			f.quiet()
			must(t, fr.WritePing(false, [8]byte{}))
			for range 100 {
				frame, err := fr.ReadFrame()
				must(t, err)
				switch frame.(type) {
				case *http2.RSTStreamFrame:
					t.Fatal("the stream was reset")
				case *http2.PingFrame:
					must(t, fr.WriteRSTStream(1, http2.ErrCodeCancel))
					return
				}
			}
			t.Fatal("the ping has no response")
		})
	}
}
