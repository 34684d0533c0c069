package proxy_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/proxy"
)

// forwardedFor makes a request that of a client behind a trusted proxy.
func forwardedFor(client int, request string) string {
	return strings.Replace(request, "\r\n", fmt.Sprintf("\r\nX-Forwarded-For: 192.0.2.%d\r\n", client), 1)
}

func TestRefusedClientLeavesTheSharedRate(t *testing.T) {
	f := newFleet(t, fsm.Service{Limits: fsm.ServiceLimits{RequestsPerSecond: 20, RequestsPerSecondPerClient: 1}}, withTrust(true))
	f.script("i1", answers(ok))
	c := dial(t, f.addr)
	for range 40 {
		c.ask(forwardedFor(1, get))
	}
	for visitor := range 10 {
		c.ask(forwardedFor(2+visitor, get)).want(t, 200, "ok")
	}
}

func TestConnectionsAreCountedByForwardedClient(t *testing.T) {
	f := newFleet(t, fsm.Service{Limits: fsm.ServiceLimits{MaxConnectionsPerClient: 1}}, withTrust(true))
	f.script("i1", func(c *rawConn) {
		for h := c.head(); h != ""; h = c.head() {
			if strings.Contains(h, "websocket") {
				c.say(switched)
				echoes(c)
			}
			c.say(ok)
		}
	})

	for client := range 3 {
		idle := dial(t, f.addr)
		idle.ask(forwardedFor(client, get)).want(t, 200, "ok")
		idle.ask(getAt("a.test", proxy.ReadyPath)) // so the request before it has ended

		tunnel := f.begin(forwardedFor(client, upgrade))
		defer func() { _ = tunnel.Close() }()
		tunnel.expect(switched)
		idle.ask(forwardedFor(client, get)).wantProblem(t, 503, "connection limit")
	}
}

func TestEachServiceHasItsIdleTimeout(t *testing.T) {
	idleFor := func(host string, d time.Duration) *fsm.Service {
		return &fsm.Service{Hosts: []string{host}, Timeouts: fsm.Timeouts{Idle: fsm.Duration(d)}}
	}
	f := newFleet(t, *idleFor("a.test", 30*time.Millisecond))
	f.script("i1", answers(ok))
	f.Group("other", idleFor("b.test", 24*time.Hour))
	f.Run("other", "i2", "n1", f.server(echo), fsm.Healthy)
	f.sync()

	patient, brief := dial(t, f.addr), dial(t, f.addr)
	patient.ask(getAt("b.test", "/")).want(t, 200, "*")
	brief.ask(get).want(t, 200, "ok")
	brief.ended()
	patient.ask(getAt("b.test", "/")).want(t, 200, "*")
}
