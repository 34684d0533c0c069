package proxy_test

import (
	"context"
	"crypto/ed25519"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/proxy"
)

// unsealed opens secrets that are stored in the clear.
type unsealed struct{}

func (unsealed) OpenSecret(_ context.Context, s *fsm.Secret) ([]byte, error) { return s.Sealed, nil }

// recorder keeps the access log as lines of text.
type recorder struct {
	mu    sync.Mutex
	lines []string
}

func (r *recorder) RecordAccess(a proxy.AccessRecord) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lines = append(r.lines, fmt.Sprintf("%s %s %q %s %s %d %s", a.Group, a.Client, a.User, a.Method, a.Path, a.Status, a.Instance))
}

func (r *recorder) await(t *testing.T, want ...string) {
	t.Helper()
	var got []string
	if !comesTrue(func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		got = slices.Sorted(slices.Values(r.lines))
		return slices.Equal(got, slices.Sorted(slices.Values(want)))
	}) {
		t.Errorf("the access log has:\n%s", strings.Join(got, "\n"))
	}
}

// logins has a plain password, and "hashed-pw" as Apache's htpasswd -B has hashed it.
const logins = "anna:s3cret\nbob:$2y$04$/wMCLTBYZr53jbASgzI9ie2x0YGU77UaGaK/RZaVeQvEAAUBewoCy\n"

// newWebsite is a site at the newest feature level, with logins in the secret "users".
func newWebsite(t *testing.T, s fsm.Service, opts ...option) (*site, *recorder) {
	t.Helper()
	c := newCluster(t)
	c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel},
		fsm.CloseCluster{Key: make([]byte, ed25519.PublicKeySize), Vault: []byte{1}, DataKey: "k"},
		fsm.PutSecret{Secret: "tls", Key: "k", Sealed: []byte{1}}, fsm.PutSecret{Secret: "users", Key: "k", Sealed: []byte(logins)})
	c.Group("web", &s)

	certs, log := new(certificates), new(recorder)
	for _, host := range s.Hosts {
		certs.byHost.Store(host, selfSigned(t, host))
	}
	parts := withConfig(func(c *proxy.Config) {
		c.HTTPAddr, c.HTTPSAddr, c.Certificates, c.Secrets, c.Recorder = "127.0.0.1:0", "127.0.0.1:0", certs, unsealed{}, log
	})
	return &site{newFleetOf(t, c, append([]option{parts}, opts...)...), certs}, log
}

func basic(login string) string {
	return "Authorization: Basic " + base64.StdEncoding.EncodeToString([]byte(login))
}

// request is a GET of a.test.
func request(target string, fields ...string) string {
	return "GET " + target + " HTTP/1.1\r\n" + strings.Join(append([]string{"Host: a.test"}, fields...), "\r\n") + "\r\n\r\n"
}

// tellsRequest responds with what the instance has learned of the request.
func tellsRequest(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Server", "app")
	w.Header().Set("Surrogate-Control", "max-age=600")
	w.Header().Set("X-Frame-Options", "SAMEORIGIN")
	w.Header().Set("Cache-Control", "public, max-age=60, s-maxage=600")
	_, _ = fmt.Fprint(w, r.RequestURI, r.Header["X-Forwarded-Prefix"], r.Header["X-Forwarded-User"], r.Header["Authorization"])
}

// overBothProtocols runs a test with a client of HTTP/1.1 and one of HTTP/2. get leaves the body to it.
func overBothProtocols(t *testing.T, addr string, test func(t *testing.T, get func(target string, fields ...string) *http.Response)) {
	for _, major := range []int{1, 2} {
		t.Run(fmt.Sprint("HTTP", major), func(t *testing.T) {
			transport := &http.Transport{Protocols: new(http.Protocols), DisableCompression: true}
			transport.Protocols.SetHTTP1(major == 1)
			transport.Protocols.SetUnencryptedHTTP2(major == 2)
			defer transport.CloseIdleConnections()
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()

			test(t, func(target string, fields ...string) *http.Response {
				t.Helper()
				req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+target, nil)
				must(t, err)
				for _, field := range fields {
					name, value, _ := strings.Cut(field, ": ")
					req.Header.Add(name, value)
				}

				resp, err := transport.RoundTrip(req)
				must(t, err)
				t.Cleanup(func() { _ = resp.Body.Close() })
				return resp
			})
		})
	}
}

func whole(resp *http.Response) reply {
	body, err := io.ReadAll(resp.Body)
	return reply{resp, string(body), err}
}

func wantFields(t *testing.T, resp *http.Response, want map[string]string) {
	t.Helper()
	for name, value := range want {
		if got := strings.Join(resp.Header.Values(name), "|"); got != value {
			t.Errorf("%d: %s is %q, want %q", resp.StatusCode, name, got, value)
		}
	}
}

func TestCanonicalHost(t *testing.T) {
	service := secure("a.test", "www.a.test")
	service.CanonicalHost, service.HTTPS.AllowHTTP = "a.test", true
	s, _ := newWebsite(t, service, withTrust(true))
	s.handler("i1", tellsRequest)

	for sent, want := range map[string]string{
		getAt("www.a.test", "/x?y=1"):              "http://a.test/x?y=1",
		getAt("WWW.a.test.:8080", "//evil.test/é"): "http://a.test:8080//evil.test/%C3%A9",
		getAt("A.test.:8080", "/"):                 "",

		"GET / HTTP/1.1\r\nHost: www.a.test\r\nX-Forwarded-Proto: https\r\n\r\n": "https://a.test/",
	} {
		wantFields(t, s.ask(sent).Response, map[string]string{"Location": want})
	}

	r := s.dialTLS("www.a.test").ask(getAt("www.a.test", "/x"))
	r.want(t, http.StatusPermanentRedirect, "*")
	wantFields(t, r.Response, map[string]string{"Location": "https://a.test/x", "Cache-Control": "max-age=3600"})
}

func TestStripPathPrefix(t *testing.T) {
	s, _ := newWebsite(t, fsm.Service{PathPrefix: "/café/shop/", StripPathPrefix: true}, withTrust(true))
	s.handler("i1", tellsRequest)

	for target, want := range map[string]string{
		"/café/shop":                 "/[/caf%C3%A9/shop] [] []",
		"/caf%c3%a9/shop/?a=/b":      "/?a=/b[/caf%c3%a9/shop] [] []",
		"/caf%C3%A9/shop/a%2Fb/shop": "/a%2Fb/shop[/caf%C3%A9/shop] [] []",
		"/café/shop///evil.test":     "/evil.test[/caf%C3%A9/shop] [] []",
	} {
		s.ask(request(target, "X-Forwarded-Prefix: /forged")).want(t, 200, want)
	}
	s.ask(request("/café/shop/../x")).want(t, 400, "*")
}

func TestResponseHeaders(t *testing.T) {
	headers := map[string]string{"x-frame-options": "DENY", "Server": "", "Cache-Control": "max-age=5"}
	s, _ := newWebsite(t, fsm.Service{ResponseHeaders: headers, BasicAuthSecret: "users", Retry: fsm.Retry{Attempts: 1}})
	s.handler("i1", func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/crash" {
			panic(http.ErrAbortHandler)
		}
		tellsRequest(w, r)
	})

	overBothProtocols(t, s.addr, func(t *testing.T, get func(string, ...string) *http.Response) {
		wantFields(t, get("/", basic("anna:s3cret")), map[string]string{"X-Frame-Options": "DENY", "Server": "", "Cache-Control": "max-age=5"})
		for _, own := range []*http.Response{get("/"), get("/crash", basic("anna:s3cret"))} {
			wantFields(t, own, map[string]string{"X-Frame-Options": "DENY", "Cache-Control": "no-store"})
		}
	})
}

func TestChallengeOnTheHTTPSListenerPassesAccessRules(t *testing.T) {
	service := secure("a.test")
	service.AllowFrom = []string{"192.0.2.1"}
	s, _ := newWebsite(t, service)
	s.certs.tokens.Store("a.test/tok", "tok.key")

	const path = "/.well-known/acme-challenge/"
	s.dialTLS("a.test").ask(request(path+"tok")).want(t, 200, "tok.key")
	s.dialTLS("a.test").ask(request(path+"other")).want(t, 403, "*")
	dial(t, s.p.HTTPAddr()).ask(request(path+"other")).want(t, 403, "*")

	transport := &http.Transport{TLSClientConfig: clientConfig("a.test"), ForceAttemptHTTP2: true}
	defer transport.CloseIdleConnections()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+s.p.HTTPSAddr()+path+"tok", nil)
	must(t, err)
	req.Host = "a.test"
	resp, err := transport.RoundTrip(req)
	must(t, err)
	whole(resp).want(t, 200, "tok.key")
	if must(t, resp.Body.Close()); resp.ProtoMajor != 2 {
		t.Errorf("the client spoke %s", resp.Proto)
	}
}

func TestAccessLogHasRefusals(t *testing.T) {
	service := secure("a.test")
	service.BasicAuthSecret, service.Limits.MaxBodyMiB = "users", 1
	s, log := newWebsite(t, service)
	s.handler("i1", tellsRequest)

	s.dialTLS("a.test").ask(request("/ok?token=x", basic("anna:s3cret")))
	s.dialTLS("a.test").ask(request("/wrong", basic("s3cret:anna")))
	s.dialTLS("a.test").ask(request("/large", basic("anna:s3cret"), "Content-Length: 2000000"))
	dial(t, s.p.HTTPAddr()).ask(request("/plain"))
	s.ask(request(proxy.ReadyPath))

	service.AccessLog = new(false)
	s.service("web", service)
	s.dialTLS("a.test").ask(request("/off"))
	s.stop()

	log.await(t, `web 127.0.0.1 "anna" GET /ok 200 i1`, `web 127.0.0.1 "" GET /wrong 401 `, `web 127.0.0.1 "anna" GET /large 413 `, `web 127.0.0.1 "" GET /plain 308 `)
}

func TestAssetsOfTheOtherVersion(t *testing.T) {
	s, _ := newWebsite(t, fsm.Service{AssetPaths: []string{"/assets/"}})
	has := func(version string) string {
		return s.server(func(w http.ResponseWriter, r *http.Request) {
			if !strings.Contains(r.URL.Path, version) {
				w.WriteHeader(http.StatusNotFound)
			}
			_, _ = io.WriteString(w, version)
		})
	}
	s.instance("i1", has("old"))
	s.BeginRollout("web")
	s.RunIn(fsm.PoolCanary, "web", "i2", "n1", has("new"))
	s.sync()
	s.ask(request("/assets/new.js")).want(t, 404, "old") // it has had no traffic

	s.SetShare("web", 5)
	s.sync()
	overBothProtocols(t, s.addr, func(t *testing.T, get func(string, ...string) *http.Response) {
		for range 30 {
			whole(get("/assets/old.js")).want(t, 200, "old")
			whole(get("/assets/new.js")).want(t, 200, "new")
			whole(get("/assets/none.js")).want(t, 404, "*")
		}
	})

	s.SetShare("web", fsm.AllTraffic)
	s.Drain("i1", fsm.Healthy)
	s.sync()
	s.ask(request("/assets/old.js")).want(t, 200, "old")
	s.ask(request("/assets-old.js")).want(t, 404, "new")
	s.ask("DELETE /assets/old.js HTTP/1.1\r\nHost: a.test\r\n\r\n").want(t, 404, "new")
}
