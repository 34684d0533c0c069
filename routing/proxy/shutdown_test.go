package proxy_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// Instances come, drain and go while clients ask: nobody notices. An instance
// ends when all requests are over that had begun before it left the plan.
func TestNoRequestIsLost(t *testing.T) {
	tier.Require(t, tier.CI)
	f := newFleet(t, fsm.Service{})
	const clients, each = 8, 250
	var finished [clients]atomic.Int64 // requests
	type leaving struct {
		server *httptest.Server
		seen   [clients]int64
	}
	var all []*httptest.Server
	var gone []leaving
	start := func() {
		s := httptest.NewServer(http.HandlerFunc(echo))
		all = append(all, s)
		f.instance(fmt.Sprint("i", len(all)), s.Listener.Addr().String())
	}
	for range 3 {
		start()
	}
	var wg sync.WaitGroup
	for k := range clients {
		wg.Go(func() {
			defer finished[k].Store(each + 1)
			c := dial(t, f.addr)
			for j := range each {
				_ = c.SetDeadline(time.Now().Add(patience)) // for each request, not for all
				r := c.ask([]string{get, post("hello"), post(strings.Repeat("x", 20_000))}[(j+k)%3])
				if r.StatusCode != 200 || r.err != nil {
					t.Errorf("got %d %q, %v", r.StatusCode, r.body, r.err)
					return
				}
				if r.Close { // allowed, when the end of a body was noticed late
					c.Close()
					c = dial(t, f.addr)
				}
				finished[k].Store(int64(j + 1))
			}
		})
	}
	busy := func(l leaving) bool {
		for k := range clients {
			if finished[k].Load() <= min(l.seen[k], each) {
				return true
			}
		}
		return false
	}
	asking := func() bool {
		for k := range finished {
			if finished[k].Load() <= each {
				return true
			}
		}
		return false
	}
	for replaced := 0; asking(); replaced++ {
		start()
		old := fmt.Sprint("i", replaced+1)
		f.Drain(old, fsm.Unknown)
		f.Report(old, fsm.Stopping, "")
		f.Report(old, fsm.Stopped, "")
		f.sync()
		l := leaving{server: all[replaced]}
		for k := range clients {
			l.seen[k] = finished[k].Load()
		}
		gone = append(gone, l)
		for len(gone) > 0 && !busy(gone[0]) {
			gone[0].server.Close()
			gone = gone[1:]
		}
	}
	wg.Wait()
	f.stop()
	for _, s := range all {
		s.Close()
	}
}

// A shutdown lets requests finish and ends connections that are idle, whether
// they have ever asked for anything or not.
func TestShutdown(t *testing.T) {
	f := newFleet(t, fsm.Service{}, withWaits(0, 5*time.Millisecond, 20*time.Millisecond, 0))
	release := make(chan bool)
	f.handler("i1", func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/slow" {
			<-release
		}
		_, _ = io.WriteString(w, "ok")
	})
	fresh, used, busy := dial(t, f.addr), dial(t, f.addr), dial(t, f.addr)
	used.ask(get).want(t, 200, "ok")
	busy.send("GET /slow HTTP/1.1\r\nHost: a.test\r\n\r\n")
	eventually(t, "it is under way", func() bool { return f.p.UnderWay().Instances == 1 && f.p.UnderWay().Conns == 3 })
	down := make(chan error)
	go func() { down <- f.p.Shutdown(t.Context()) }()
	fresh.ended()
	used.ended()
	release <- true
	r := busy.read("GET")
	if r.want(t, 200, "ok"); !r.Close {
		t.Error("the last answer does not say that it is the last")
	}
	busy.Close()
	if err := <-down; err != nil {
		t.Error(err)
	}
	if canDial(f.addr) {
		t.Error("the address still is listened on")
	}
}

// What does not end by itself is cut when the shutdown's time is over.
func TestShutdownCuts(t *testing.T) {
	f := newFleet(t, fsm.Service{})
	f.script("i1", func(c *rawConn) {
		if strings.HasPrefix(c.head(), "GET /ws") {
			c.say(switched)
		}
		c.head() // never an answer
	})
	f.Group("empty", &fsm.Service{Hosts: []string{"empty.test"}})
	f.sync()
	ws, held, slow, half := dial(t, f.addr), dial(t, f.addr), dial(t, f.addr), dial(t, f.addr)
	ws.send(upgrade)
	ws.expect(switched)
	slow.send(get)
	held.send("GET / HTTP/1.1\r\nHost: empty.test\r\n\r\n")
	half.send("GET / HT")
	eventually(t, "all is under way", func() bool {
		c := f.p.UnderWay()
		return c.Instances == 2 && c.Waiting == 1 && c.Conns == 4
	})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_ = f.p.Shutdown(ctx)
	if c := f.p.UnderWay(); c.Conns+c.Instances+c.Waiting != 0 {
		t.Errorf("still under way: %+v", c)
	}
}

// A request goes on although its instance is in the plan no more; its connection
// is not kept then.
func TestInstanceLeavesDuringARequest(t *testing.T) {
	f := newFleet(t, fsm.Service{})
	asked, release, closed := make(chan bool), make(chan bool), make(chan bool, 1)
	f.script("i1", func(c *rawConn) {
		c.head()
		asked <- true
		<-release
		c.say(ok)
		closed <- c.head() == ""
	})
	c := f.begin(get)
	<-asked
	f.Report("i1", fsm.Stopping, "")
	f.sync()
	release <- true
	c.read("GET").want(t, 200, "ok")
	select {
	case <-closed:
	case <-time.After(patience):
		t.Error("the connection is kept for an instance that nobody asks any more")
	}
}

// An idle connection may bring one more request while its listener drains, also
// when it has given its buffers back.
func TestDrainKeepsIdleConnections(t *testing.T) {
	f := newFleet(t, fsm.Service{}, withWaits(0, 10*time.Millisecond, patience, 0))
	f.script("i1", answers(ok))
	warm, cold := dial(t, f.addr), dial(t, f.addr)
	cold.ask(get).want(t, 200, "ok")
	eventually(t, "one is cold", func() bool { return f.p.UnderWay().Cold == 1 })
	warm.ask(get).want(t, 200, "ok")
	done := make(chan error)
	go func() { done <- f.p.Shutdown(t.Context()) }()
	eventually(t, "both are cold", func() bool { return f.p.UnderWay().Cold == 2 })
	for _, c := range []*client{warm, cold} {
		r := c.ask(get)
		r.want(t, 200, "ok")
		if !r.Close {
			t.Error("the answer does not end the connection")
		}
	}
	if err := <-done; err != nil {
		t.Error(err)
	}
}
