package proxy_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

func (f *fleet) wantInFlight(id string, requests int, routed bool) {
	f.t.Helper()
	eventually(f.t, "the count of requests in flight is right", func() bool {
		n, is := f.p.InFlight(id)
		return n == requests && is == routed
	})
}

func TestInFlightOutlivesTheRoutingTable(t *testing.T) {
	f := newFleet(t, fsm.Service{})
	const events = "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\n:"
	release := make(chan bool, 1)
	f.script("i1", func(c *rawConn) {
		switch head := c.head(); {
		case strings.HasPrefix(head, "GET /ws"):
			c.say(switched)
		case strings.HasPrefix(head, "GET /events"):
			c.say(events)
			<-c.over
			return
		default:
			select {
			case <-release:
			case <-c.over:
			}
			c.say(ok)
		}
		c.head()
	})
	f.wantInFlight("i1", 0, true)
	f.wantInFlight("unknown", 0, false)

	f.begin(upgrade).expect(switched)
	f.begin("GET /events HTTP/1.1\r\nHost: a.test\r\n\r\n").expect("HTTP/1.1 200 OK\r\n")
	slow := f.begin(get)
	f.wantInFlight("i1", 1, true)

	f.Drain("i1", fsm.Unknown)
	f.wantInFlight("i1", 1, false)

	f.Report("i1", fsm.Stopping, "")
	f.sync()
	f.wantInFlight("i1", 1, false)

	release <- true
	slow.read("GET").want(t, 200, "ok")
	f.wantInFlight("i1", 0, false)
}

// A request whose body was still arriving must not reach an instance that was reported as idle meanwhile.
func TestSlowBodyAvoidsADrainedInstance(t *testing.T) {
	f := newFleet(t, fsm.Service{})
	f.script("old", named("a"))
	c := f.begin(strings.TrimSuffix(post("ab"), "b"))
	eventually(t, "the request has begun", func() bool { return f.p.UnderWay().Requests == 1 })

	f.script("new", named("b"))
	f.Drain("old", fsm.Unknown)
	f.sync()

	c.send("b")
	c.read("POST").want(t, 200, "b")
}
