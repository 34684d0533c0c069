package proxy_test

import (
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/oldproxy"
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
	f := newFleet(t, fsm.Service{Timeouts: fsm.Timeouts{Queue: fsm.Duration(10 * time.Millisecond)}})
	f.script("i1", switches(func(c *rawConn) { _, _ = io.Copy(c, c) }))
	tunnel := f.begin(upgrade)
	tunnel.expect(switched)

	now := oldproxy.EndpointsOf(f.State())
	replacement := *now.Groups["web"][0]
	replacement.ID, replacement.Address = "i2", f.server(echo)
	now.Groups["web"] = []*fsm.Instance{&replacement}

	f.p.Follow(now, []string{"other"})
	f.ask(get).want(t, 200, "*")
	tunnel.send("ping")
	tunnel.expect("ping")
	if usage := f.p.Usage().Instances; usage["i1"].Streams != 1 || usage["i1"].Routed || !usage["i2"].Routed {
		t.Errorf("the usage is %+v, want a stream at i1, and only i2 routed", usage)
	}

	f.p.Follow(now, []string{"web"})
	f.ask(get).want(t, 503, "*")
	tunnel.ended()
}

func TestRestrictionsSinceAnEarlierProxy(t *testing.T) {
	created := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	access := func(s fsm.Service, passwords string) oldproxy.Access {
		return oldproxy.Access{CreatedAt: created, Service: &s, Passwords: passwords}
	}
	public, internal := access(fsm.Service{}, ""), access(fsm.Service{Internal: &fsm.InternalListener{Port: 17000}}, "")
	office, offices := access(fsm.Service{AllowFrom: []string{"10.0.0.1"}}, ""), access(fsm.Service{AllowFrom: []string{"10.0.0.1", "10.0.0.2"}}, "")
	password, rotated := access(fsm.Service{BasicAuthSecret: "users"}, "users/1"), access(fsm.Service{BasicAuthSecret: "users"}, "users/2")

	for name, c := range map[string]struct {
		before, now oldproxy.Access
		want        bool
	}{
		"public":             {public, public, false},
		"internal":           {internal, internal, false},
		"the same range":     {office, office, false},
		"the same password":  {password, password, false},
		"no range any more":  {office, public, false},
		"no password":        {password, public, false},
		"created anew":       {public, oldproxy.Access{CreatedAt: created.Add(time.Second), Service: public.Service}, true},
		"turned internal":    {public, internal, true},
		"a first range":      {public, office, true},
		"a range is dropped": {offices, office, true},
		"a first password":   {public, password, true},
		"a rotated password": {password, rotated, true},
	} {
		if got := proxy.AdmitsFewer(c.before, c.now); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}

	f := newFleet(t, fsm.Service{})
	earlier := f.p.Access()
	earlier["deleted"] = public
	if got := f.p.Restricted(earlier); len(got) != 1 || got[0] != "deleted" {
		t.Errorf("got %q, want only the deleted group", got)
	}
}

// A later version takes the sockets by these names.
func TestSocketNames(t *testing.T) {
	port, addr := tcpPort(t)
	names := make(chan string, 4)
	f := newFleet(t, fsm.Service{Listeners: []fsm.Listener{{Port: port}}}, withConfig(func(c *proxy.Config) {
		c.HTTPAddr, c.HTTPSAddr = "127.0.0.1:0", "127.0.0.1:0"
		c.Listen = func(name, _ string, open func() (net.Listener, error)) (net.Listener, error) {
			names <- name
			return open()
		}
	}))
	f.handler("i1", echo)
	dial(t, addr).ask(get).want(t, 200, "*")

	got := []string{<-names, <-names, <-names, <-names, proxy.InternalSocketName("172.17.0.1", 17000, 3)}
	want := []string{"proxy public 0", "proxy http", "proxy https", fmt.Sprint("proxy public ", port), "proxy internal 172.17.0.1:17000 device 3"}
	got, want = append(got, proxy.KeysSocketName("172.17.0.1", 7707, 3)), append(want, "proxy keys 172.17.0.1:7707 device 3")
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestPredecessorsCountAsInFlight(t *testing.T) {
	earlier := oldproxy.Usage{Instances: map[string]oldproxy.InstanceUsage{"i1": {Requests: 2, Streams: 3}, "gone": {Routed: true}}}
	f := newFleet(t, fsm.Service{}, withConfig(func(c *proxy.Config) { c.Predecessors = func() oldproxy.Usage { return earlier } }))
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
