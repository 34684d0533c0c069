package proxy_test

import (
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/proxy"
)

func TestARequestArrivesOnce(t *testing.T) {
	f := newFleet(t, fsm.Service{})
	for _, id := range []string{"i1", "i2"} {
		f.handler(id, func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	}
	for range 4 { // with retries
		f.ask(get)
	}
	if n := f.p.Arrivals("web"); n != 4 {
		t.Errorf("%d arrivals, want 4", n)
	}
	if got := proxy.ArrivalRate(5*time.Second, append(slices.Repeat([]uint64{999}, 100), 50, 0, 0, 0, 0)...); got != 10 {
		t.Errorf("50 in the last five seconds are %v a second", got)
	}
}

// wantLoad checks how many requests have counted as load, and how many as limited.
func (f *fleet) wantLoad(t *testing.T, arrived, limited uint64) {
	t.Helper()
	if gotArrived, gotLimited := f.p.Arrivals("web"), f.p.LimitedTotal("web"); gotArrived != arrived || gotLimited != limited {
		t.Errorf("%d have arrived and %d were limited, want %d and %d", gotArrived, gotLimited, arrived, limited)
	}

	var rate float64
	f.p.Limited(time.Hour, func(_ string, perSecond float64) { rate += perSecond })
	if (rate > 0) != (limited > 0) {
		t.Errorf("%v a second are limited", rate)
	}
}

func TestOnlyRequestsThatInstancesCouldServeAreLoad(t *testing.T) {
	const requests = 30
	tooLarge := "POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 2000000\r\n\r\n"

	for name, k := range map[string]struct {
		limits        fsm.ServiceLimits
		request       string
		inMaintenance bool
		// limited is the status of the responses that count as limited, and ignored that of those that do not count.
		// The status some must occur.
		limited, ignored, some int
	}{
		"a client's rate":           {limits: fsm.ServiceLimits{RequestsPerSecondPerClient: 2}, request: get, limited: 429, some: 429},
		"the service's rate":        {limits: fsm.ServiceLimits{RequestsPerSecond: 2}, request: get, limited: 429, some: 429},
		"a client's connections":    {limits: fsm.ServiceLimits{MaxConnectionsPerClient: 2}, request: get, limited: 503, some: 503},
		"the service's connections": {limits: fsm.ServiceLimits{MaxConnections: 2}, request: get, some: 503},
		"both connection limits":    {limits: fsm.ServiceLimits{MaxConnections: 2, MaxConnectionsPerClient: 2}, request: get, limited: 503, some: 503},
		"a flood at a full service": {limits: fsm.ServiceLimits{MaxConnections: 1, RequestsPerSecondPerClient: 2}, request: get, limited: 429, some: 429},
		"too large":                 {limits: fsm.ServiceLimits{MaxBodyMiB: 1}, request: tooLarge, ignored: 413, some: 413},
		"maintenance":               {request: get, inMaintenance: true, some: 503},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFleet(t, fsm.Service{Limits: k.limits})
			f.handler("i1", echo)
			if k.inMaintenance {
				f.Must(fsm.StartMaintenance{Group: "web"})
			}
			f.sync()
			f.p.Sample("n1", func(string, string, string, float64) {})

			statuses := map[int]uint64{}
			for range requests {
				statuses[dial(t, f.addr).ask(k.request).StatusCode]++
			}

			if statuses[k.some] == 0 {
				t.Fatalf("the statuses are %v", statuses)
			}
			f.wantLoad(t, requests-statuses[k.limited]-statuses[k.ignored], statuses[k.limited])
			f.wantOutcomes(t, statuses[http.StatusOK] > 0, false)
		})
	}
}

func TestOnlyATCPClientsOwnLimitIsNoLoad(t *testing.T) {
	for limits, limited := range map[fsm.ServiceLimits]uint64{{MaxConnections: 1}: 0, {MaxConnectionsPerClient: 1}: 1} {
		port, front := tcpPort(t)
		f := newFleet(t, fsm.Service{Listeners: []fsm.Listener{{Port: port, Protocol: fsm.ProtocolTCP}}, Limits: limits})
		f.script("i1", func(c *rawConn) {
			c.say("hello")
			echoes(c)
		})

		first := dial(t, front)
		first.expect("hello")
		dial(t, front).ended()
		f.wantLoad(t, 2-limited, limited)
		first.Close()
	}
}

func TestAFrameAboveItsClientsRateIsNoLoad(t *testing.T) {
	f := newListenFleet(t, fsm.Service{Limits: fsm.ServiceLimits{RequestsPerSecondPerClient: 1}})
	c, _ := f.connect(t)

	admitted := uint64(1) // the opening
	for range 50 {
		_ = c.Write(t.Context(), websocket.MessageText, []byte("x")) // the read reports a failure
		if _, _, err := c.Read(t.Context()); err != nil {
			break
		}
		admitted++
	}
	f.wantLoad(t, admitted, 1)
}
