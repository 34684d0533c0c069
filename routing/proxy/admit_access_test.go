package proxy_test

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

func TestAllowFrom(t *testing.T) {
	const xff, standard = "X-Forwarded-For: ", "Forwarded: for="
	allowed := []string{"203.0.113.0/24", "2001:db8::/32", "127.0.0.9"}

	for _, c := range []struct {
		isTrusted bool
		own       string // more that the service allows
		fields    []string
		want      int
	}{
		{false, "127.0.0.1", nil, 200},
		{false, "", nil, 403},
		{false, "", []string{xff + "203.0.113.5", standard + "203.0.113.5", "X-Real-IP: 203.0.113.5"}, 403},

		{true, "", []string{xff + "198.51.100.1, 203.0.113.5:443, 127.0.0.2"}, 200},
		{true, "", []string{xff + "::ffff:203.0.113.5"}, 200},
		{true, "", []string{standard + `"[2001:db8::1]:80"`}, 200},
		{true, "", []string{xff + "127.0.0.9"}, 200},
		{true, "", []string{xff + "203.0.113.5, 198.51.100.1"}, 403},
		{true, "", []string{xff + "203.0.113.5", xff + "198.51.100.1"}, 403},
		{true, "", []string{xff + "203.0.113.5", standard + "198.51.100.1"}, 403},
		{true, "", []string{xff + "198.51.100.1", standard + "203.0.113.5"}, 403},
		{true, "127.0.0.1", []string{xff + "203.0.113.5, unknown"}, 403},
		{true, "127.0.0.1", nil, 403},
	} {
		s, _ := newWebsite(t, fsm.Service{AllowFrom: append(strings.Fields(c.own), allowed...)}, withTrust(c.isTrusted))
		s.handler("i1", tellsRequest)
		if r := s.ask(request("/", c.fields...)); r.StatusCode != c.want {
			t.Errorf("%+v: got %d %s", c, r.StatusCode, r.body)
		}
		s.stop()
	}
}

func TestAllowFromOnATCPListener(t *testing.T) {
	_, text, _ := net.SplitHostPort(refusing(t))
	port, _ := strconv.Atoi(text)
	service := fsm.Service{Listeners: []fsm.Listener{{Port: port, Protocol: fsm.ProtocolTCP}}, AllowFrom: []string{"127.0.0.1"}}
	s, _ := newWebsite(t, service)
	s.script("i1", answers(ok))

	open := dial(t, "127.0.0.1:"+text)
	open.ask(get).want(t, 200, "ok")

	service.AllowFrom = []string{"127.0.0.2"}
	s.service("web", service)
	open.ended()
	dial(t, "127.0.0.1:"+text).ended()
}

func TestBasicAuth(t *testing.T) {
	s, _ := newWebsite(t, fsm.Service{BasicAuthSecret: "users"}, withTrust(true))
	s.handler("i1", tellsRequest)

	overBothProtocols(t, s.addr, func(t *testing.T, get func(string, ...string) *http.Response) {
		for k, field := range []string{
			"Accept: text/html", "Authorization: Bearer s3cret", "Authorization: Basic !", basic("anna"), basic("anna:"), basic("anna:s3cret "),
			basic("Anna:s3cret"), basic("bob:s3cret"), basic("bob:hashed-pw\x00hashed-pw"), basic(strings.Fields(logins)[1]), basic(":"), "Proxy-" + basic("anna:s3cret"),
		} {
			r := whole(get("/", field, fmt.Sprint("X-Forwarded-For: 192.0.2.", k)))
			r.want(t, 401, "*")
			wantFields(t, r.Response, map[string]string{"WWW-Authenticate": `Basic realm="Restricted", charset="UTF-8"`})
		}

		whole(get("/", basic("bob:hashed-pw"))).want(t, 200, "/[] [bob] []")
		r := whole(get("/", basic("anna:s3cret"), "X-Forwarded-User: admin", "X_Forwarded_User: admin"))
		r.want(t, 200, "/[] [anna] []")
		wantFields(t, r.Response, map[string]string{"Cache-Control": "private, max-age=60", "Surrogate-Control": ""})
	})

	for value, want := range map[string]int{"anna:other": 401, "no logins": 503} {
		s.Must(fsm.PutSecret{Secret: "users", Key: "k", Sealed: []byte(value)})
		k := 0
		eventually(t, "the new value counts", func() bool {
			k++
			return s.ask(request("/", basic("anna:s3cret"), fmt.Sprint("X-Forwarded-For: 198.51.100.", k%256))).StatusCode == want
		})
	}
}

func TestNoPasswordPromptInTheClear(t *testing.T) {
	service := secure("a.test")
	service.BasicAuthSecret = "users"
	s, _ := newWebsite(t, service)

	s.ask(request("/")).want(t, 308, "*")
	dial(t, s.p.HTTPAddr()).ask(request("/.well-known/acme-challenge/tok")).want(t, 403, "*")
	s.dialTLS("a.test").ask(request("/")).want(t, 401, "*")
}

func TestGuessingIsLimitedPerNetwork(t *testing.T) {
	s, _ := newWebsite(t, fsm.Service{BasicAuthSecret: "users"}, withTrust(true))
	s.handler("i1", tellsRequest)
	c := dial(t, s.addr)
	status := func(client, login string) int {
		return c.ask(request("/", basic(login), "X-Forwarded-For: "+client)).StatusCode
	}

	guesses := 0
	eventually(t, "the right password is refused, too", func() bool {
		guesses++
		guessed := status(fmt.Sprintf("2001:db8:1:%x::1", guesses), fmt.Sprint("anna:", guesses))
		return guessed == http.StatusTooManyRequests && status("2001:db8:1::2", "anna:s3cret") == http.StatusTooManyRequests
	})
	if guesses <= 20 {
		t.Errorf("refused after %d guesses", guesses)
	}
	if got := status("2001:db8:2::1", "anna:s3cret"); got != 200 {
		t.Errorf("another network gets %d", got)
	}
}

func TestGuessersCannotHideOrLockOutUsers(t *testing.T) {
	s, _ := newWebsite(t, fsm.Service{BasicAuthSecret: "users"}, withTrust(true))
	s.handler("i1", tellsRequest)
	c := dial(t, s.addr)

	k := 0
	eventually(t, "a client that forges the other header is limited", func() bool {
		k++
		forged := fmt.Sprintf("X-Forwarded-For: 10.0.%d.%d", k/256%256, k%256)
		return c.ask(request("/", basic("anna:x"), "Forwarded: for=192.0.2.1", forged)).StatusCode == http.StatusTooManyRequests
	})
}

func TestRefusedRequestsWakeNothing(t *testing.T) {
	s, _ := newWebsite(t, fsm.Service{BasicAuthSecret: "users", Limits: fsm.ServiceLimits{RequestsPerSecond: 1}}, withWake(0, nil))
	for range 5 {
		s.ask(request("/")).want(t, 401, "*")
	}
	if size := s.desired("web"); size != 0 {
		t.Errorf("the group has size %d", size)
	}
}

func TestOtherSpellingsOfAGuardedPrefix(t *testing.T) {
	s, _ := newWebsite(t, fsm.Service{Hosts: []string{"a.test", "b.test"}})
	s.service("admin", fsm.Service{Hosts: []string{"a.test"}, PathPrefix: "/admin", BasicAuthSecret: "users"})
	s.script("i1", answers(ok))

	for want, targets := range map[int][]string{
		401: {"/admin", "/admin/", "/admin/x", "/admin?x", "http://a.test/admin"},
		400: {"/%61dmin", "//admin", "/x/../admin", "/./admin", "/ADMIN/x", "/admin;x/y", "/admin%2Fx", "/%5Cadmin", "/;/admin", "/;x%2Fy/admin", "/x/%2e%2e/admin"},
		200: {"/", "/administrator", "/x/admin", "/?/admin"},
	} {
		for _, target := range targets {
			if got := s.ask(request(target)).StatusCode; got != want {
				t.Errorf("%s: got %d, want %d", target, got, want)
			}
		}
	}
	s.ask(getAt("b.test", "//admin")).want(t, 200, "ok")
}

func TestWebSocketsEndWhenAccessNarrows(t *testing.T) {
	rules := func(secret string, ranges ...string) *fsm.Service {
		return &fsm.Service{AllowFrom: ranges, BasicAuthSecret: secret, ResponseHeaders: map[string]string{"X-Site": "1"}, Compress: true}
	}
	group := func(s *fsm.Service) fsm.Command {
		return fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "web", MaxSize: 1000, Service: s}}
	}

	for name, c := range map[string]struct {
		change fsm.Command
		stays  bool
	}{
		"wider":        {group(rules("users", "127.0.0.0/8", "192.0.2.1")), true},
		"no rules":     {group(rules("")), true},
		"narrower":     {group(rules("users", "127.0.0.0/24")), false},
		"new password": {fsm.PutSecret{Secret: "users", Key: "k", Sealed: []byte("bob:x")}, false},
		"no service":   {group(nil), false},
	} {
		t.Run(name, func(t *testing.T) {
			s, _ := newWebsite(t, *rules("users", "127.0.0.0/16"))
			s.script("i1", func(c *rawConn) {
				c.head()
				c.say("HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
				_, _ = io.Copy(c, c.r)
			})

			upgrade := []string{"Connection: Upgrade", "Upgrade: websocket", "Accept-Encoding: gzip"}
			s.ask(request("/", upgrade...)).want(t, 401, "*")
			socket := dial(t, s.addr)
			r := socket.ask(request("/", append(upgrade, basic("anna:s3cret"))...))
			r.want(t, 101, "")
			wantFields(t, r.Response, map[string]string{"X-Site": "1", "Content-Encoding": ""})

			s.Must(c.change)
			s.sync()
			if c.stays {
				socket.send(ok)
				socket.read("GET").want(t, 200, "ok")
			} else {
				socket.ended()
			}
			_ = socket.Close()
		})
	}
}
