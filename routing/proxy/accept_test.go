package proxy_test

import (
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// A connection may bring one more request after its listener is closed.
func TestServicePort(t *testing.T) {
	port, addr := tcpPort(t)
	s := fsm.Service{Listeners: []fsm.Listener{{Port: port}}}
	f := newFleet(t, s, withWaits(0, 0, 50*time.Millisecond, 0))
	release := make(chan bool)
	f.handler("i1", func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/slow" {
			w.(http.Flusher).Flush()
			<-release
		}
	})
	eventually(t, "the port is open", func() bool { return canDial(addr) })
	c, busy := dial(t, addr), dial(t, addr)
	c.ask(get).want(t, 200, "*")
	f.ask(get).want(t, 404, "*") // not on the shared listener
	busy.send("GET /slow HTTP/1.1\r\nHost: a.test\r\n\r\n")
	if _, err := busy.r.Peek(1); err != nil { // its answer has begun, and does not say that it is the last
		t.Fatal(err)
	}
	f.Group("web", &fsm.Service{})
	eventually(t, "the port is closed", func() bool { return !canDial(addr) })
	release <- true
	busy.read("GET").want(t, 200, "")
	for _, c := range []*client{c, busy} {
		if r := c.ask(get); r.StatusCode != 404 || !r.Close {
			t.Errorf("one more request got %d, close %v", r.StatusCode, r.Close)
		}
	}
	f.Group("web", &s)
	eventually(t, "the port is open again", func() bool { return canDial(addr) })
	f.Group("web", nil)
	eventually(t, "the port is closed again", func() bool { return !canDial(addr) })
}

// A port that somebody else has is reported, and taken when it is free; one
// that nobody wants any more is forgotten.
func TestPortConflict(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer l.Close()
	port := l.Addr().(*net.TCPAddr).Port
	f := newFleet(t, fsm.Service{Listeners: []fsm.Listener{{Port: port}}}, withWaits(0, 0, 0, 5*time.Millisecond))
	f.handler("i1", echo)
	if why := f.p.PortErrors(); len(why) != 1 || why[port] == "" {
		t.Fatalf("the conflict is not reported: %v", why)
	}
	f.Group("web", &fsm.Service{})
	eventually(t, "it is forgotten", func() bool { return len(f.p.PortErrors()) == 0 })
	f.Group("web", &fsm.Service{Listeners: []fsm.Listener{{Port: port}}})
	eventually(t, "it is reported again", func() bool { return len(f.p.PortErrors()) == 1 })
	l.Close()
	eventually(t, "it is taken", func() bool { return len(f.p.PortErrors()) == 0 })
	dial(t, l.Addr().String()).ask(get).want(t, 200, "*")
}
