package proxy_test

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// A stop waits for a request with its ports and tunnels open, and then not for tunnels and event streams.
func TestFinishKeepsPortsOpen(t *testing.T) {
	f := newFleet(t, fsm.Service{}, withWaits(0, 0, 200*time.Millisecond, 0))
	const events = "HTTP/1.1 200 OK\r\nContent-Type: Text/Event-Stream; charset=utf-8\r\nTransfer-Encoding: chunked\r\n\r\n1\r\n:\r\n"
	asked, release := make(chan bool), make(chan bool)
	f.script("i1", func(c *rawConn) {
		switch head := c.head(); {
		case strings.HasPrefix(head, "GET /ws"):
			c.say(switched)
			c.say(c.head())
		case strings.HasPrefix(head, "GET /events"):
			c.say(events)
		case strings.HasPrefix(head, "GET /slow"):
			asked <- true
			<-release
			c.say(ok)
		default:
			c.say(ok)
			return
		}
		c.head()
	})
	ws := f.begin(upgrade)
	ws.expect(switched)
	f.begin("GET /events HTTP/1.1\r\nHost: a.test\r\n\r\n").expect("HTTP/1.1 200 OK\r\n")
	idle := dial(t, f.addr)
	slow := f.begin("GET /slow HTTP/1.1\r\nHost: a.test\r\n\r\n")
	<-asked

	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	stopped := make(chan error)
	go func() {
		f.p.Finish(ctx)
		stopped <- f.p.Shutdown(ctx)
	}()

	idle.ended() // so the time of connections without a request is over
	if !canDial(f.addr) {
		t.Error("the port is closed while a request is under way")
	}
	ws.send("ping\r\n\r\n")
	ws.expect("ping")

	release <- true
	slow.read("GET").want(t, 200, "ok")
	if err := <-stopped; err != nil {
		t.Errorf("the stop has waited for long connections: %v", err)
	}
}

func TestInstancesOfAStoppingNodeAreAvoided(t *testing.T) {
	for name, c := range map[string]struct {
		nodes   []string // of the instances
		avoided bool
	}{
		"others can take over": {nodes: []string{"stops", "stays"}, avoided: true},
		"there is no other":    {nodes: []string{"stops"}},
		"others are too few":   {nodes: []string{"stops", "stops", "stays"}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFleet(t, fsm.Service{Balancer: fsm.Balancer{Policy: "round_robin"}})
			f.Node(fsm.Node{Name: "stops"})
			f.Node(fsm.Node{Name: "stays"})
			for k, node := range c.nodes {
				addr := f.server(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, node) })
				f.Run("web", "i"+string(rune('1'+k)), node, addr, fsm.Healthy)
			}
			isUsed := func() bool {
				f.sync()
				for range 50 {
					if f.ask(get).body == "stops" {
						return true
					}
				}
				return false
			}

			f.Must(fsm.NodeStopping{Node: "stops", Incarnation: 1})
			if isUsed() == c.avoided {
				t.Errorf("while the node stops, want avoided = %v", c.avoided)
			}
			f.Node(fsm.Node{Name: "stops"})
			if !isUsed() {
				t.Error("the node is avoided after it has registered again")
			}
		})
	}
}
