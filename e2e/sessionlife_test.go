//go:build linux

package e2e_test

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// shopSource reports what the proxy tells it, in headers. It stores a cart at /add, holds WebSockets open, and adds
// the parameters of the query to the response's headers.
const shopSource = `import http.server, os, socketserver, urllib.parse, urllib.request

class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        url, session = urllib.parse.urlsplit(self.path), self.headers.get("Paceline-Session", "")
        if url.path.endswith("/add"):
            data = "%s/v1/groups/%s/sessions/%s/data" % (os.environ["PACELINE_API"], os.environ["PACELINE_GROUP"], session)
            token = os.environ.get("PACELINE_TOKEN")
            headers = {"Authorization": "Bearer " + token} if token else {}
            urllib.request.build_opener(urllib.request.ProxyHandler({})).open(urllib.request.Request(data, b"cart", headers, method="PUT"))

        is_socket = "Upgrade" in self.headers
        self.send_response(101 if is_socket else 200)
        self.send_header("X-Session", session)
        self.send_header("X-Instance", os.environ["PACELINE_INSTANCE"])
        self.send_header("X-Moved", self.headers.get("Paceline-Session-Moved", ""))
        framing = [("Connection", "Upgrade"), ("Upgrade", "websocket")] if is_socket else [("Content-Length", "0")]
        for name, value in framing + urllib.parse.parse_qsl(url.query):
            self.send_header(name, value)
        self.end_headers()
        if is_socket:
            self.rfile.read()

    def log_message(self, *args):
        pass

class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = daemon_threads = True

Server((os.environ["PACELINE_ADDRESS"], int(os.environ["PORT"])), Handler).serve_forever()
`

// shop is a group of shopSource, named after its strategy. All shops have one host name, and their paths are nested.
type shop struct {
	strategy, prefix            string
	hasID, hasData, hasAffinity bool
}

var shops = []shop{
	{strategy: fsm.StickyTable, hasID: true, hasData: true, hasAffinity: true},
	{strategy: fsm.StickyShared, prefix: "/shared", hasID: true, hasData: true},
	{strategy: fsm.StickyHash, prefix: "/shared/hash", hasID: true, hasAffinity: true},
	{strategy: fsm.StickyStateless, prefix: "/stateless"},
}

// deployShops writes a version of all shops.
func (f *fleet) deployShops(version string, size int, ttl time.Duration) {
	f.t.Helper()
	source := filepath.Join(f.dir, "shop-"+version+".py")
	must(f.t, os.WriteFile(source, []byte(shopSource), 0o644))

	for _, s := range shops {
		template := steady()
		template.Name, template.Command, template.Args = s.strategy, python, []string{"-S", source}
		template.HealthCheck.Interval = fsm.Duration(time.Second)
		template.Stop.Grace = fsm.Duration(time.Second)
		define(f.t, f, template, fsm.Group{
			Name: s.strategy, Template: s.strategy, MinSize: size, MaxSize: size, Desired: size,
			Update:  fsm.Update{Bake: new(fsm.Duration(time.Second))},
			Service: &fsm.Service{PathPrefix: s.prefix, Stickiness: fsm.Stickiness{Strategy: s.strategy, TTL: fsm.Duration(ttl)}},
		})
	}
}

// shopsRun returns an error unless every node has all instances of all shops as healthy, in a version.
func (f *fleet) shopsRun(version int) error {
	for _, n := range alive(f.nodes) {
		for _, s := range shops {
			st, err := n.cli().GroupStatus(f.t.Context(), s.strategy)
			if err != nil {
				return err
			}
			isOld := func(i fsm.Instance) bool { return !i.State.Terminal() && i.Version != version }
			if !st.Converged || slices.ContainsFunc(st.Instances, isOld) {
				return fmt.Errorf("%s: group %s: %s", n.name, s.strategy, st.Explanation)
			}
		}
	}
	return nil
}

// shopper is a browser with a cookie jar. It knows all addresses as shop.test.
type shopper struct {
	t   *testing.T
	jar *cookiejar.Jar
}

func newShopper(t *testing.T) shopper {
	jar, err := cookiejar.New(nil)
	must(t, err)
	return shopper{t, jar}
}

// shopPage is what a response tells a shopper. The body of a WebSocket stays open until it is closed.
type shopPage struct {
	session, instance string
	hasMoved          bool
	header            http.Header
	body              io.Closer
}

func (b shopper) get(addr, path string) shopPage {
	b.t.Helper()
	req, err := http.NewRequestWithContext(b.t.Context(), http.MethodGet, "http://shop.test"+path, nil)
	must(b.t, err)
	if strings.HasSuffix(path, "/socket") {
		req.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {"websocket"}}
	}

	through := &http.Transport{Proxy: http.ProxyURL(&url.URL{Scheme: "http", Host: addr}), ResponseHeaderTimeout: settleDeadline}
	defer through.CloseIdleConnections()
	resp, err := (&http.Client{Jar: b.jar, Transport: through}).Do(req)
	must(b.t, err)
	if resp.StatusCode != http.StatusSwitchingProtocols {
		body, err := readAll(resp.Body, nil)
		if err != nil || resp.StatusCode != http.StatusOK {
			b.t.Fatalf("%s: %s %s: %v", path, resp.Status, body, err)
		}
	}

	h := resp.Header
	return shopPage{h.Get("X-Session"), h.Get("X-Instance"), h.Get("X-Moved") != "", h, resp.Body}
}

// shopVisits are a shopper's sessions in all shops.
type shopVisits struct {
	shopper
	f    *fleet
	last []shopPage // by shop
	turn int
}

// enterShops begins a session in each shop, and fills its cart if it can have one.
func enterShops(t *testing.T, f *fleet) *shopVisits {
	v := &shopVisits{shopper: newShopper(t), f: f}
	for _, s := range shops {
		path := s.prefix + "/"
		if s.hasData {
			path += "add"
		}
		first := v.get(v.nextNode(), path)
		isTaken := slices.ContainsFunc(v.last, func(o shopPage) bool { return o.session == first.session })
		if (first.session != "") != s.hasID || isTaken {
			t.Fatalf("%s: the first request has the session %q", s.strategy, first.session)
		}
		v.last = append(v.last, first)
	}
	return v
}

func (v *shopVisits) nextNode() string {
	v.turn++
	nodes := alive(v.f.nodes)
	return nodes[v.turn%len(nodes)].traffic()
}

// resume visits each shop, and wants the same sessions. Unless instances may have stopped, it wants the same instances too.
func (v *shopVisits) resume(when string, mayMove bool) {
	v.t.Helper()
	for k, s := range shops {
		was, is := v.last[k], v.get(v.nextNode(), s.prefix+"/")
		hasMoved := is.instance != was.instance
		isUntold := s.strategy == fsm.StickyTable && hasMoved && !is.hasMoved && !was.hasMoved // a stand-in was told
		if is.session != was.session || isUntold || (!mayMove && (is.hasMoved || (hasMoved && s.hasAffinity))) {
			v.t.Fatalf("%s, %s: %v has become %v", s.strategy, when, was.header, is.header)
		}
		v.last[k] = is
	}
}

// wantCarts checks whether the data of the sessions exists.
func (v *shopVisits) wantCarts(when string, want bool) {
	v.t.Helper()
	for k, s := range shops {
		if !s.hasData {
			continue
		}
		_, err := v.f.client(alive(v.f.nodes)...).GetSessionData(v.t.Context(), s.strategy, v.last[k].session, client.WithConsistency(client.Strong))
		hasCart := err == nil
		if hasCart != want || (!hasCart && problem(v.t, err).Status != http.StatusNotFound) {
			v.t.Errorf("%s, %s: want a cart: %t, got the error %v", s.strategy, when, want, err)
		}
	}
}

// TestSessionsLastWhileUsed takes every strategy through use, idleness, a WebSocket, a deploy and the leader's death.
func TestSessionsLastWhileUsed(t *testing.T) {
	full(t)
	const ttl = 20 * time.Second
	f := running(t, 3, pythonFlags(t)...)
	f.reachesNewestLevel()
	f.deployShops("1", 2, ttl)
	eventually(t, 3*settleDeadline, "the first version", func() error { return f.shopsRun(1) })

	active, idle, connected := enterShops(t, f), enterShops(t, f), enterShops(t, f)
	var sockets []shopPage
	for _, s := range shops {
		sockets = append(sockets, connected.get(connected.nextNode(), s.prefix+"/socket"))
	}
	useUntil := func(what string, mayMove bool, isOver func() error) {
		t.Helper()
		err := harness.Poll(t.Context(), 3*ttl+3*settleDeadline, time.Second/2, func() error {
			active.resume(what, mayMove)
			return isOver()
		})
		must(t, err)
		active.resume(what, mayMove)
		active.wantCarts(what, true)
	}
	passes := func(d time.Duration) func() error {
		end := time.Now().Add(d)
		return func() error {
			if time.Now().Before(end) {
				return errors.New("it is too early")
			}
			return nil
		}
	}

	useUntil("three times the ttl", false, passes(3*ttl))

	for _, socket := range sockets {
		must(t, socket.body.Close())
	}
	connected.resume("after a WebSocket", false)
	connected.wantCarts("after a WebSocket", true)

	for k, s := range shops {
		if is := idle.get(idle.nextNode(), s.prefix+"/"); s.hasID && is.session == idle.last[k].session {
			t.Errorf("%s: an idle session has not ended", s.strategy)
		}
	}
	idle.wantCarts("after idleness", false)

	f.deployShops("2", 2, ttl)
	useUntil("a deploy", true, func() error { return f.shopsRun(2) })

	f.leader().kill()
	useUntil("the leader's death", true, passes(ttl+ttl/2))
}

// cachingNginx stores all that it may, and replays Set-Cookie. Without proxy_ignore_headers, it would store no cookie anyway.
const cachingNginx = `daemon off; master_process off; pid %[1]s/nginx.pid; error_log stderr;
events {}
http {
    access_log off;
    client_body_temp_path %[1]s; proxy_temp_path %[1]s; fastcgi_temp_path %[1]s; uwsgi_temp_path %[1]s; scgi_temp_path %[1]s;
    proxy_cache_path %[1]s/cache keys_zone=site:1m;
    server {
        listen %[2]s;
        location / {
            proxy_pass http://%[3]s;
            proxy_cache site;
            proxy_cache_valid any 10m;
            proxy_ignore_headers Set-Cookie;
            add_header X-Cache $upstream_cache_status;
        }
    }
}
`

// TestCacheInFrontSharesNoSession has several clients fetch the same URLs through nginx's cache.
func TestCacheInFrontSharesNoSession(t *testing.T) {
	t.Parallel()
	inCI(t)
	nginx := tier.RequireProgram(t, "nginx")

	f := running(t, 1, pythonFlags(t)...)
	f.reachesNewestLevel()
	f.deployShops("1", 1, time.Hour)
	dir, front := t.TempDir(), harness.FreeAddr(t)
	config := filepath.Join(dir, "nginx.conf")
	must(t, os.WriteFile(config, fmt.Appendf(nil, cachingNginx, dir, front, f.nodes[0].traffic()), 0o644))
	f.host.Start("nginx", exec.Command(nginx, "-p", dir, "-c", config))
	eventually(t, settleDeadline, "the shops behind nginx", func() error {
		c, err := (&net.Dialer{}).DialContext(t.Context(), "tcp", front)
		if err != nil {
			return err
		}
		return cmp.Or(c.Close(), f.shopsRun(1))
	})

	isCachedBy := map[string]bool{
		"X-Plain=1": false,
		"Content-Type=text/html&Cache-Control=public,max-age=60":         false,
		"Content-Type=text/css&Cache-Control=public,max-age=0":           false,
		"Content-Type=text/css&Cache-Control=private&X-Accel-Expires=60": false,
		"Content-Type=text/css&Cache-Control=max-age=60&Set-Cookie=a=b":  false,
		"Content-Type=text/css&Cache-Control=public,max-age=60":          true,
		"Content-Type=text/css&Cache-Control=s-maxage=60":                true,
		"Content-Type=text/css&X-Accel-Expires=60":                       true,
		"Content-Type=text/css&Expires=Fri,+01+Jan+2100+00:00:00+GMT":    true,
	}
	for _, s := range shops[:3] {
		sessions, pages := map[string]bool{}, 0
		for query, isCached := range isCachedBy {
			for nth := range 3 {
				b := newShopper(t)
				cache := b.get(front, s.prefix+"/file?"+query).header.Get("X-Cache")
				if want := isCached && nth > 0; (cache == "HIT") != want {
					t.Errorf("%s, %s: client %d had a cache %s", s.strategy, query, nth, cache)
				}

				pages++
				id := b.get(front, fmt.Sprint(s.prefix, "/page", pages)).session
				if sessions[id] || b.get(front, fmt.Sprint(s.prefix, "/next", pages)).session != id {
					t.Fatalf("%s, %s: client %d has the session of another client, or has lost its own", s.strategy, query, nth)
				}
				sessions[id] = true
			}
		}
	}
}
