package proxy_test

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/net/http2"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/proxy"
)

// overHTTPS runs a test in both versions of HTTP. Its connections have the server name a.test.
func (s *site) overHTTPS(t *testing.T, test func(t *testing.T, get func(host, path string) reply)) {
	for _, rt := range roundTrippers {
		if rt.scheme != "https" {
			continue
		}
		t.Run(rt.name, func(t *testing.T) {
			tr := rt.transport()
			tr.TLSClientConfig.ServerName = "a.test"
			defer tr.CloseIdleConnections()
			test(t, func(host, path string) reply {
				req, err := http.NewRequestWithContext(t.Context(), "GET", "https://"+s.p.HTTPSAddr()+path, nil)
				must(t, err)
				req.Host = host
				resp, err := tr.RoundTrip(req)
				must(t, err)
				defer resp.Body.Close()
				body, err := io.ReadAll(resp.Body)
				return reply{resp, string(body), err}
			})
		})
	}
}

func TestHTTPSRoutes(t *testing.T) {
	web := secure("a.test", "b.test")
	web.PathPrefix = "/shop"
	s := newSite(t, web)
	s.script("i1", answers(ok))
	s.service("wild", secure("*.test"))
	s.service("any", fsm.Service{})
	s.service("plain", fsm.Service{Hosts: []string{"plain.example"}})

	s.overHTTPS(t, func(t *testing.T, get func(string, string) reply) {
		get("a.test", "/shop").want(t, 200, "ok")
		get("A.test.:443", "/shop/cart").want(t, 200, "ok")
		get("a.test", "/other").want(t, 404, "*") // neither the wildcard's nor the catch-all's
		get("plain.example", "/").want(t, 404, "*")
		get("b.test", "/shop").want(t, 421, "*")
		get("c.test", "/").want(t, 421, "*")
	})
	s.awaitCount("misdirected_requests_total", "", 4)

	s.Unconfirmed.Store(true)
	s.service("any", fsm.Service{PathPrefix: "/x"})
	s.dialTLS("a.test").ask(getAt("new.example", "/")).want(t, 503, "*")
	dial(t, s.p.HTTPAddr()).ask(getAt("new.example", "/")).want(t, 503, "*")
}

// Browsers use one connection for all hosts of a certificate.
func TestHostsWithOneCertificateShareAConnection(t *testing.T) {
	s := newSite(t, secure("a.test", "b.test", "c.test"))
	s.script("i1", answers(ok))
	same := *s.certs.Certificate("a.test")
	s.certs.byHost.Store("b.test", &same)
	s.certs.byHost.Delete("c.test")

	s.overHTTPS(t, func(t *testing.T, get func(string, string) reply) {
		get("b.test", "/").want(t, 200, "ok")
		get("c.test", "/").want(t, 421, "*")
	})
}

// Few clients but browsers open a new connection by themselves after a 421.
func TestHostLeavesItsWildcard(t *testing.T) {
	s := newSite(t, secure("*.test"))
	s.script("i1", answers(ok))
	s.certs.byHost.Store("a.test", selfSigned(t, "a.test"))
	c := s.dialFrames()

	s.service("web", secure("*.test", "a.test"))
	c.get()
	c.await(http2.FrameGoAway, 0)
}

func TestHSTS(t *testing.T) {
	web := secure("a.test")
	web.PathPrefix = "/p"
	web.HTTPS.HSTS, web.HTTPS.AllowHTTP = fsm.Duration(time.Hour), true
	s := newSite(t, web)
	s.handler("i1", func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/p/own" {
			w.Header()["strict-transport-security"] = []string{"max-age=5"}
		}
	})
	hsts := func(r reply) string { return strings.Join(r.Header.Values("Strict-Transport-Security"), ",") }

	s.overHTTPS(t, func(t *testing.T, get func(string, string) reply) {
		for _, tt := range [][2]string{{"/p", "max-age=3600"}, {"/p/own", "max-age=5"}, {"/p/../x", "max-age=3600"}, {"/other", ""}} {
			if got := hsts(get("a.test", tt[0])); got != tt[1] {
				t.Errorf("%s: got %q, want %q", tt[0], got, tt[1])
			}
		}
	})
	if r := dial(t, s.p.HTTPAddr()).ask(getAt("a.test", "/p")); r.StatusCode != 200 || hsts(r) != "" {
		t.Errorf("plain HTTP got %d with %q", r.StatusCode, hsts(r))
	}
}

func TestHTTPListener(t *testing.T) {
	const challenge = "/.well-known/acme-challenge/"
	s := newSite(t, secure("a.test", "*.w.test"))
	s.script("i1", answers(ok))
	s.service("any", fsm.Service{})
	s.certs.tokens.Store("a.test/known", "known.thumb")
	s.certs.tokens.Store("first.example/known", "first.thumb")
	_, port, _ := net.SplitHostPort(s.p.HTTPSAddr())

	for _, tt := range []struct {
		request string
		status  int
		want    string // the location, or else the body
	}{
		{getAt("a.test", "/a%2Fb?c=d&e"), 308, "https://a.test/a%2Fb?c=d&e"},
		{getAt("A.test.:8080", "/"), 308, "https://a.test:" + port + "/"},
		{getAt("a.test:80", "/"), 308, "https://a.test/"},
		{getAt("a.test", "http://a.test?q"), 308, "https://a.test/?q"},
		{getAt("x.w.test", "//other.example/é?"), 308, "https://x.w.test//other.example/%C3%A9?"},
		{getAt("a.test", "http://a.test/x"), 308, "https://a.test/x"},
		{getAt("a.test", "/", "X-Forwarded-Proto: https"), 308, "https://a.test/"},
		{"OPTIONS * HTTP/1.1\r\nHost: a.test\r\n\r\n", 308, "https://a.test"},
		{post("body"), 308, "https://a.test/"},
		{getAt("other.example", "/"), 404, "*"},
		{"GET / HTTP/1.0\r\n\r\n", 404, "*"},
		{getAt("A.test:80", challenge+"known"), 200, "known.thumb"},
		{getAt("first.example", challenge+"known"), 200, "first.thumb"},
		{getAt("x.w.test", challenge+"known"), 200, "ok"},
		{getAt("a.test", challenge+"un-known_1"), 200, "ok"},
		{getAt("a.test", challenge+"../../admin"), 308, "https://a.test" + challenge + "../../admin"},
		{getAt("a.test", challenge), 308, "https://a.test" + challenge},
		{"DELETE " + challenge + "x HTTP/1.1\r\nHost: a.test\r\n\r\n", 308, "https://a.test" + challenge + "x"},
		{readyCheck, 200, "ok\n"},
	} {
		r := dial(t, s.p.HTTPAddr()).ask(tt.request)
		got := r.body
		if r.StatusCode == 308 {
			got = r.Header.Get("Location")
		}
		if r.StatusCode != tt.status || (tt.want != "*" && got != tt.want) {
			t.Errorf("%q: got %d %q, want %d %q", tt.request, r.StatusCode, got, tt.status, tt.want)
		}
	}
	s.awaitCount("acme_challenges_total", "http-01", 2)
	s.awaitCount("https_redirects_total", "", 12)
}

func TestTheHTTPListenerServesTheServicesThatNameItsPort(t *testing.T) {
	s := newSite(t, secure("a.test"))
	port := int(netip.MustParseAddrPort(s.p.HTTPAddr()).Port())
	s.service("shared", fsm.Service{PathPrefix: "/shared"})
	s.service("plain", fsm.Service{Listeners: []fsm.Listener{{Port: port}}, PathPrefix: "/plain"})

	for request, want := range map[string]int{
		getAt("other.example", "/plain"):  http.StatusServiceUnavailable, // it has no instance
		getAt("other.example", "/shared"): http.StatusNotFound,
		getAt("a.test", "/plain"):         http.StatusPermanentRedirect,
	} {
		if r := dial(t, s.p.HTTPAddr()).ask(request); r.StatusCode != want {
			t.Errorf("%q: got %d, want %d", request, r.StatusCode, want)
		}
	}
	if problems := s.p.PortErrors(); len(problems) > 0 {
		t.Errorf("the proxy has tried to open the port again: %v", problems)
	}
}

func TestNoPortServesASiteInPlainText(t *testing.T) {
	for name, c := range map[string]struct {
		isTrusted, allowHTTP bool
		field                string
		status               int
	}{
		"plain":                   {field: "Accept: */*", status: 308},
		"allowed":                 {allowHTTP: true, field: "Accept: */*", status: 200},
		"untrusted proxy":         {field: "X-Forwarded-Proto: https", status: 308},
		"trusted proxy":           {isTrusted: true, field: "X-Forwarded-Proto: https", status: 200},
		"trusted with Forwarded":  {isTrusted: true, field: "Forwarded: for=192.0.2.1;proto=https", status: 200},
		"trusted, and plain text": {isTrusted: true, field: "X-Forwarded-Proto: http", status: 308},
	} {
		t.Run(name, func(t *testing.T) {
			port, own := tcpPort(t)
			web := secure("a.test")
			web.Listeners, web.Stickiness = []fsm.Listener{{}, {Port: port}}, fsm.Stickiness{Strategy: fsm.StickyHash}
			web.HTTPS.AllowHTTP = c.allowHTTP
			s := newSite(t, web, withTrust(c.isTrusted))
			s.script("i1", answers(ok))
			eventually(t, "the port is open", func() bool { return canDial(own) })

			for _, addr := range []string{s.p.HTTPAddr(), s.addr, own} {
				r := dial(t, addr).ask(getAt("a.test", "/a?b", c.field))
				r.want(t, c.status, "*")
				if c.status == 308 {
					wantFields(t, r.Response, map[string]string{"Location": "https://a.test/a?b", "Set-Cookie": ""})
				}
			}
		})
	}
}

func TestSharedListenerServesASiteOnlyOverTLS(t *testing.T) {
	for _, rt := range roundTrippers {
		t.Run(rt.name, func(t *testing.T) {
			want, opts := 308, []option(nil)
			if rt.scheme == "https" {
				want, opts = 200, []option{withTLS(t)}
			}
			s := newSite(t, secure("a.test"), opts...)
			s.script("i1", answers(ok))
			tr := rt.transport()
			defer tr.CloseIdleConnections()

			req, err := http.NewRequestWithContext(t.Context(), "GET", rt.scheme+"://"+s.addr+"/.well-known/acme-challenge/tok", nil)
			must(t, err)
			req.Host = "a.test"
			resp, err := tr.RoundTrip(req)
			must(t, err)
			defer resp.Body.Close()
			whole(resp).want(t, want, "*")
		})
	}
}

func TestReadinessWaitsForCertificates(t *testing.T) {
	s := newSite(t, secure("a.test"))
	s.certs.isLoading.Store(true)
	dial(t, s.p.HTTPAddr()).ask(readyCheck).want(t, 503, "*")
	s.dialTLS("a.test").ask(readyCheck).want(t, 503, "*")
	s.ask(readyCheck).want(t, 200, "ok\n")

	s.certs.isLoading.Store(false)
	s.dialTLS("a.test").ask(readyCheck).want(t, 200, "ok\n")
}

func TestShutdownOfHTTPS(t *testing.T) {
	s := newSite(t, secure("a.test"))
	release := make(chan bool)
	s.script("i1", answersWhen(release))
	silent, busy := dial(t, s.p.HTTPSAddr()), s.dialTLS("a.test")
	busy.send(get)
	eventually(t, "the instance is asked", func() bool { return s.p.UnderWay().Instances == 1 })

	down := make(chan error, 1)
	go func() { down <- s.p.Shutdown(context.Background()) }()
	eventually(t, "the ports are closed", func() bool { return !canDial(s.p.HTTPAddr()) && !canDial(s.p.HTTPSAddr()) })
	release <- true
	busy.read("GET").want(t, 200, "ok")
	_ = busy.Close()
	must(t, <-down)
	silent.ended()
}

func TestListenError(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer l.Close()
	busy, free := l.Addr().String(), refusing(t)

	for listener, cfg := range map[string]proxy.Config{
		proxy.ListenerHTTP:  {Addr: free, HTTPAddr: busy},
		proxy.ListenerHTTPS: {HTTPAddr: free, HTTPSAddr: busy},
	} {
		cfg.Cluster = newCluster(t)
		_, err := proxy.New(cfg)
		failed, isListen := errors.AsType[*proxy.ListenError](err)
		explained, isExplained := errors.AsType[*fsm.Error](err)
		if !isListen || failed.Listener != listener || !errors.Is(err, syscall.EADDRINUSE) {
			t.Fatalf("%s: got %v", listener, err)
		}
		if !isExplained || !strings.Contains(explained.Hint, "--"+listener+"-addr") {
			t.Errorf("%s: the hint does not name the flag: %+v", listener, explained)
		}
		if canDial(free) {
			t.Errorf("%s: another listener was left open", listener)
		}
	}
}
