package proxy_test

import (
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/proxy"
)

func keepAliveResponse(value string) string {
	return "HTTP/1.1 200 OK\r\nKeep-Alive: " + value + "\r\nContent-Length: 0\r\n\r\n"
}

func TestOldConnectionsAreNotUsed(t *testing.T) {
	for name, tt := range map[string]struct {
		response, request string
		conns             int64
	}{
		"the announced time is over":  {keepAliveResponse("timeout=0"), get, 2},
		"it is not over":              {keepAliveResponse("timeout=600"), post(""), 1},
		"none is announced, for POST": {ok, post(""), 2},
		"a GET can be sent again":     {ok, get, 1},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFleet(t, fsm.Service{}, withoutProbes(), withTiming(func(p *proxy.Proxy) { p.RecentFor(0) }))
			o := f.script("i1", answers(tt.response))

			c := dial(t, f.addr)
			c.ask(tt.request).want(t, 200, "*")
			c.ask(tt.request).want(t, 200, "*")
			if n := o.conns.Load(); n != tt.conns {
				t.Errorf("%d connections, want %d", n, tt.conns)
			}
		})
	}
}
