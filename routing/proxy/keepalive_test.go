package proxy_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/proxy"
)

func keepAliveResponse(value string) string {
	return "HTTP/1.1 200 OK\r\nKeep-Alive: " + value + "\r\nContent-Length: 0\r\n\r\n"
}

func TestKeepAliveLimit(t *testing.T) {
	const none = -1
	for value, want := range map[string]time.Duration{
		"timeout=5":                       4 * time.Second,
		"max=100, Timeout = \"75\"":       74 * time.Second,
		"timeout=1":                       time.Second / 2,
		"timeout=0":                       0,
		"timeout=99999999999999999999999": time.Hour - time.Second,
		"timeout=-1":                      none,
		"timeout=":                        none,
		"max=5":                           none,
	} {
		var resp http1.Response
		_, err := http1.ParseResponse([]byte(keepAliveResponse(value)), []byte("GET"), &resp)
		must(t, err)
		if got := proxy.KeepAliveLimit(&resp); got != want {
			t.Errorf("%s: got %v, want %v", value, got, want)
		}
		if n := testing.AllocsPerRun(10, func() { proxy.KeepAliveLimit(&resp) }); n > 0 {
			t.Errorf("%s: %v allocations", value, n)
		}
	}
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
