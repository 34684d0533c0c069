package proxy_test

import (
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/proxy"
	"github.com/pacelinehq/paceline/routing/sampler"
	"github.com/pacelinehq/paceline/scaling"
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

func TestAnInvalidRequestIsNoLoadAfterItsAdmission(t *testing.T) {
	for name, k := range map[string]struct {
		request string
		refusal fsm.Kind
		status  int
		arrived uint64
	}{
		"no shard key": {get, fsm.Invalid, 400, 0},
		"too large":    {postTo("/lots/a", "1"), fsm.TooLarge, 413, 0},
		"a reused key": {postTo("/lots/a", "1"), fsm.KeyReused, 422, 0},
		"a full queue": {postTo("/lots/a", "1"), fsm.Exhausted, 429, 1},
	} {
		t.Run(name, func(t *testing.T) {
			f := newTurnFleet(t, fsm.Service{}, echoesTurn)
			f.takeWith(func(_, _ []byte) ([]byte, error) { return nil, fsm.Errorf(k.refusal, "", "", "why") })
			f.sync()
			f.p.Sample("n1", func(string, string, string, float64) {})

			if r := f.ask(k.request); r.StatusCode != k.status {
				t.Fatalf("got %d %q", r.StatusCode, r.body)
			}
			f.wantLoad(t, k.arrived, 0)
			f.wantOutcomes(t, false, false)
		})
	}
}

func TestTheSamplerReportsLimitedRequests(t *testing.T) {
	f := newFleet(t, fsm.Service{Limits: fsm.ServiceLimits{RequestsPerSecondPerClient: 2}})
	f.handler("i1", echo)
	f.sync()

	s := sampler.New(sampler.Config{Node: "n1", State: f.State, Interval: time.Hour, Proxy: f.p, HasShared: true})
	reports := func(metric string) bool {
		return slices.ContainsFunc(s.Since(time.Time{}), func(m scaling.MetricSample) bool {
			return m.Group == "web" && m.Instance == scaling.FromProxy && m.Metric == metric && m.Value > 0
		})
	}

	f.ask(get)
	if !reports("requests") || reports(scaling.MetricLimited) {
		t.Errorf("within the limit, the samples are %+v", s.Since(time.Time{}))
	}

	for range 30 {
		f.ask(get)
	}
	if !reports(scaling.MetricLimited) {
		t.Errorf("above the limit, the samples are %+v", s.Since(time.Time{}))
	}
}

func TestATCPConnectionAboveALimitIsNoLoad(t *testing.T) {
	for _, limits := range []fsm.ServiceLimits{{MaxConnections: 1}, {MaxConnectionsPerClient: 1}} {
		port, front := tcpPort(t)
		f := newFleet(t, fsm.Service{Listeners: []fsm.Listener{{Port: port, Protocol: fsm.ProtocolTCP}}, Limits: limits})
		f.script("i1", func(c *rawConn) {
			c.say("hello")
			echoes(c)
		})

		first := dial(t, front)
		first.expect("hello")
		dial(t, front).ended()
		f.wantLoad(t, 1, 1)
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
