package proxy_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// A connection that is idle for longer gives its buffers back, and serves on.
func TestIdleConnections(t *testing.T) {
	f := newFleet(t, fsm.Service{}, withWaits(0, time.Millisecond, 0, 0))
	f.handler("i1", echo)
	var all []*client
	for range 20 {
		all = append(all, dial(t, f.addr))
	}
	for range 3 {
		for _, c := range all {
			c.ask(post("hello")).want(t, 200, "*")
		}
		eventually(t, "all are cold", func() bool { return f.p.UnderWay().Cold == int64(len(all)) })
	}
}

// A part of the next head that has come already is not lost while its rest is
// waited for.
func TestSlowPipelinedHead(t *testing.T) {
	f := newFleet(t, fsm.Service{}, withWaits(0, 5*time.Millisecond, 0, 0))
	f.handler("i1", echo)
	c := dial(t, f.addr)
	c.ask(get+get[:20]).want(t, 200, "*")
	tick := time.NewTicker(20 * time.Millisecond) // longer than a connection is warm
	defer tick.Stop()
	<-tick.C
	c.send(get[20:])
	c.read("GET").want(t, 200, "*")
}

func TestIdleTimeout(t *testing.T) {
	f := newFleet(t, fsm.Service{Timeouts: fsm.Timeouts{Idle: fsm.Duration(30 * time.Millisecond)}})
	f.handler("i1", echo)
	c := dial(t, f.addr)
	c.ask(get).want(t, 200, "*")
	c.ended()
	dial(t, f.addr).ended()
}

func TestSlowHead(t *testing.T) {
	f := newFleet(t, fsm.Service{}, withWaits(50*time.Millisecond, 0, 0, 0))
	c := f.begin("GET / HTTP/1.1\r\nHost:")
	c.read("GET").want(t, 408, "*")
	c.ended()
}

// Two hundred clients that send nothing but a drop now and then do not keep
// another from being served.
func TestSlowloris(t *testing.T) {
	f := newFleet(t, fsm.Service{})
	f.handler("i1", echo)
	var slow []*client
	for range 200 {
		c := f.begin("GET / HTTP/1.1\r\nX-")
		slow = append(slow, c)
	}
	c := dial(t, f.addr)
	for k := range 100 {
		slow[rand.IntN(len(slow))].send("a")
		c.ask(get).want(t, 200, "*")
		if k%10 == 0 {
			f.ask(get).want(t, 200, "*")
		}
	}
	for _, c := range slow {
		c.Close()
	}
}
