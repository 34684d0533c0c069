//go:build !race

package proxy_test

import (
	"io"
	"testing"

	"golang.org/x/net/http2"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/proxy"
)

func respondsWithoutAllocating(c *rawConn) {
	response := []byte(smallResponse)
	for {
		line, err := c.r.ReadSlice('\n')
		if err == nil && string(line) == "\r\n" {
			_, err = c.Write(response)
		}
		if err != nil {
			return
		}
	}
}

// An interface or a closure on a request's path can move its state to the heap. The counts include the test's client,
// crypto/tls and net/http.
func TestAllocationsOfARequest(t *testing.T) {
	check := func(t *testing.T, most float64, request func()) {
		t.Helper()
		if got := testing.AllocsPerRun(500, request); got > most {
			t.Errorf("a request allocates %v times, want at most %v", got, most)
		}
	}
	asker := func(t *testing.T, head string, to io.Writer, from io.Reader) func() {
		request, response := []byte(head), make([]byte, len(smallResponse))
		return func() {
			_, err := to.Write(request)
			must(t, err)
			_, err = io.ReadFull(from, response)
			must(t, err)
		}
	}

	t.Run("HTTP1", func(t *testing.T) {
		f := newFleet(t, fsm.Service{})
		f.script("i1", respondsWithoutAllocating)
		c := dial(t, f.addr)
		check(t, 0, asker(t, get, c, c.r))
	})
	t.Run("logged with a trace", func(t *testing.T) {
		log, cl := make(accessLog, 1), newCluster(t)
		cl.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
		cl.Group("web", &fsm.Service{})
		f := newFleetOf(t, cl, withConfig(func(c *proxy.Config) { c.Recorder = log }))
		f.script("i1", respondsWithoutAllocating)
		c := dial(t, f.addr)
		check(t, 0, asker(t, getOf("/", "Traceparent: "+traceparent), c, c.r))
		if len(log) == 0 || len((<-log).TraceID) == 0 {
			t.Error("no record has the trace")
		}
	})
	t.Run("TLS", func(t *testing.T) {
		s := newSite(t, secure("a.test"))
		s.script("i1", respondsWithoutAllocating)
		c := s.dialTLS("a.test")
		check(t, 2, asker(t, get, c, c.r))
	})
	t.Run("HTTP2", func(t *testing.T) {
		s := newSite(t, secure("a.test"))
		s.script("i1", respondsWithoutAllocating)
		c := s.dialFrames()
		check(t, 39, func() {
			c.get()
			c.await(http2.FrameData, http2.FlagDataEndStream)
		})
	})
}
