package proxy_test

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/proxy"
)

// A response that began before the retirement could not announce it. Its connection must
// still end with it: the next request would be routed by rules that may be an hour old.
func TestRetiredProxyFinishesResponsesAndAcceptsNoFurtherRequest(t *testing.T) {
	f := newFleet(t, fsm.Service{})
	release := make(chan bool, 1)
	f.script("i1", func(c *rawConn) {
		c.head()
		c.say("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\no")
		select {
		case <-release:
		case <-c.over:
		}
		for c.say("k"); c.head() != ""; {
			c.say(ok)
		}
	})
	download := f.begin(get)
	download.expect("HTTP/1.1 200 OK\r\n")

	retired := make(chan bool)
	go func() {
		defer close(retired)
		f.p.Retire(t.Context())
	}()
	eventually(t, "the proxy has retired", f.p.IsRetired)

	download.send(get)
	release <- true
	rest, _ := io.ReadAll(download.r)
	if !strings.HasSuffix(string(rest), "\r\n\r\nok") || strings.Contains(string(rest), "HTTP/1.1") {
		t.Errorf("got %q, want the end of the first response and no second one", rest)
	}
	must(t, download.Close())
	<-retired
}

func TestFrozenProxyFollowsEndpoints(t *testing.T) {
	for name, c := range map[string]struct {
		change       func(groups map[string]proxy.GroupEndpoints, web proxy.GroupEndpoints)
		isRestricted bool
	}{
		"the same service": {func(map[string]proxy.GroupEndpoints, proxy.GroupEndpoints) {}, false},
		"deleted":          {func(groups map[string]proxy.GroupEndpoints, _ proxy.GroupEndpoints) { delete(groups, "web") }, true},
		"created anew": {func(groups map[string]proxy.GroupEndpoints, web proxy.GroupEndpoints) {
			web.CreatedAt = web.CreatedAt.Add(time.Second)
			groups["web"] = web
		}, true},
		"internal": {func(groups map[string]proxy.GroupEndpoints, web proxy.GroupEndpoints) {
			web.Service = &fsm.Service{Internal: &fsm.InternalListener{Port: 17000}}
			groups["web"] = web
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFleet(t, fsm.Service{Timeouts: fsm.Timeouts{Queue: fsm.Duration(10 * time.Millisecond)}})
			f.script("i1", switches(func(c *rawConn) { _, _ = io.Copy(c, c) }))
			tunnel := f.begin(upgrade)
			tunnel.expect(switched)

			now := proxy.EndpointsOf(f.State())
			web := now.Groups["web"]
			replacement := *web.Instances[0]
			replacement.ID, replacement.Address = "i2", f.server(echo)
			web.Instances = []*fsm.Instance{&replacement}
			now.Groups["web"] = web
			c.change(now.Groups, web)
			f.p.Follow(now)

			if c.isRestricted {
				f.ask(get).want(t, 503, "*")
				tunnel.ended()
				return
			}

			f.ask(get).want(t, 200, "*")
			tunnel.send("ping")
			tunnel.expect("ping")
			if usage := f.p.Usage().Instances; usage["i1"] != (proxy.InstanceUsage{Streams: 1}) || !usage["i2"].Routed {
				t.Errorf("the usage is %+v, want a stream at i1, and only i2 routed", usage)
			}
			must(t, tunnel.Close())
		})
	}
}

func TestPredecessorsCountAsInFlight(t *testing.T) {
	earlier := proxy.Usage{Instances: map[string]proxy.InstanceUsage{"i1": {Requests: 2, Streams: 3}, "gone": {Routed: true}}}
	f := newFleet(t, fsm.Service{}, withConfig(func(c *proxy.Config) { c.Predecessors = func() proxy.Usage { return earlier } }))
	f.handler("i1", echo)

	f.wantInFlight("i1", 2, true)
	f.wantInFlight("gone", 0, true)
	f.wantInFlight("other", 0, false)

	samples := map[string]float64{}
	f.p.Sample("n2", func(_, _, metric string, value float64) { samples[metric] = value })
	if samples["inflight"] != 5 {
		t.Errorf("the autoscaler gets %v, want 5 in flight", samples)
	}
}
