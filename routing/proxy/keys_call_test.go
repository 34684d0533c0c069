package proxy_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

// callOf returns a call of the service "web" with a Host field.
func callOf(host, path string, fields ...string) string {
	fields = append([]string{"Host: " + host, "Authorization: Bearer web"}, fields...)
	return "GET /service" + path + " HTTP/1.1\r\n" + strings.Join(fields, "\r\n") + "\r\n\r\n"
}

func describesOrigin(w http.ResponseWriter, r *http.Request) {
	h := r.Header.Get
	_, _ = fmt.Fprintf(w, "%s://%s %s %s", h("X-Forwarded-Proto"), r.Host, h("X-Forwarded-Host"), h("Paceline-Shard-Key"))
}

func TestACallHasTheServicesHostAndScheme(t *testing.T) {
	for name, c := range map[string]struct {
		service      fsm.Service
		scheme, host string
	}{
		"any host":       {fsm.Service{}, "http", "localhost"},
		"a wildcard":     {fsm.Service{Hosts: []string{"*.a.test"}}, "http", "localhost"},
		"an exact host":  {fsm.Service{Hosts: []string{"*.a.test", "b.test", "c.test"}}, "http", "b.test"},
		"canonical host": {fsm.Service{Hosts: []string{"b.test", "c.test"}, CanonicalHost: "c.test"}, "http", "c.test"},
		"HTTPS":          {fsm.Service{Hosts: []string{"b.test"}, HTTPS: &fsm.HTTPS{}}, "https", "b.test"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newKeysFleet(t, c.service, describesOrigin)
			want := func(host string) string { return fmt.Sprintf("%s://%s %[2]s b", c.scheme, host) }

			caller := dial(t, f.keys)
			caller.ask(callOf(f.keys, "/lots/b")).want(t, 200, want(c.host))
			caller.ask(callOf("chosen.test", "/lots/b")).want(t, 200, want("chosen.test"))
			caller.ask(callOf("127.0.0.1:1", "/lots/b")).want(t, 200, want("127.0.0.1:1"))
			caller.ask("GET /service/lots/b HTTP/1.0\r\nAuthorization: Bearer web\r\n\r\n").want(t, 200, want(c.host))
		})
	}
}

func TestACallThatLostItsHostReachesNoOtherKey(t *testing.T) {
	f := newKeysFleet(t, fsm.Service{RouteByShard: &fsm.ShardRoute{Key: "header:Host", Durable: true}}, describesOrigin)
	const named = "Paceline-Shard-Key: "

	c := dial(t, f.keys)
	c.ask(callOf(f.keys, "/")).wantProblem(t, 400, "send the host in the header Paceline-Shard-Key")
	c.ask(callOf(f.keys, "/", named+"a.test%0D%0AX:%201")).wantProblem(t, 400, "is not a host name")
	c.ask(callOf(f.keys, "/", named+"a.test", named+"b.test")).wantProblem(t, 400, "given twice")
	c.ask(callOf(f.keys, "/", named+"B.test")).want(t, 200, "http://B.test B.test b.test")
	c.ask(callOf("c.test", "/", named+"b.test")).want(t, 200, "http://c.test c.test c.test")
}

func TestOnlyACallMayNameItsKeyInAHeader(t *testing.T) {
	f := newKeysFleet(t, fsm.Service{}, describesOrigin)
	const named = "Paceline-Shard-Key: a%2Fb"

	c := dial(t, f.keys)
	c.ask(callOf(f.keys, "/credit", named)).want(t, 200, "http://localhost localhost a%2Fb")
	c.ask(callOf(f.keys, "/lots/c", named)).want(t, 200, "http://localhost localhost c")
	c.ask(callOf(f.keys, "/credit", named+"%")).wantProblem(t, 400, "invalid percent-encoding")
	f.ask(getOf("/credit", named)).wantProblem(t, 400, "the shard key is missing")
}

// A program passes on the headers of its own request and sets Host, which its client drops.
func TestACallIgnoresTheKeyOfItsCallersRequest(t *testing.T) {
	f := newKeysFleet(t, fsm.Service{RouteByShard: &fsm.ShardRoute{Key: "header:Host", Durable: true}}, describesOrigin)
	const state = "Paceline-Shard-State: /7/k-a.test"

	c := dial(t, f.keys)
	c.ask(callOf(f.keys, "/", state, "Paceline-Shard-Key: a.test")).wantProblem(t, 400, "the shard key is missing")
	c.ask(callOf(f.keys, "/", state, "Paceline-Shard-Key: b.test")).want(t, 200, "http://b.test b.test b.test")
}
