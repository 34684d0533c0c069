package agent_test

import (
	"context"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/agent"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/drivertest"
	"github.com/pacelinehq/paceline/scaling/driver/fake"
)

// shop responds as a framework does that checks the host and forces https.
func shop(w http.ResponseWriter, r *http.Request) {
	status, err := strconv.Atoi(r.URL.Path[1:])
	switch {
	case err == nil:
		w.WriteHeader(status)
	case r.Host != "shop.example.test:8443", r.TLS != nil && r.TLS.ServerName != "shop.example.test":
		w.WriteHeader(http.StatusBadRequest)
	case r.TLS == nil && r.Header.Get("X-Forwarded-Proto") != "https":
		http.Redirect(w, r, "/500", http.StatusMovedPermanently)
	}
}

func TestHTTPCheckSettings(t *testing.T) {
	plain := httptest.NewServer(http.HandlerFunc(shop))
	defer plain.Close()
	secure := httptest.NewUnstartedServer(http.HandlerFunc(shop))
	secure.Config.ErrorLog = log.New(io.Discard, "", 0)
	secure.StartTLS()
	defer secure.Close()

	const host = "shop.example.test:8443"
	const setHost = "; if the program accepts only certain hosts, set --check-host"
	const avoidRedirect = "; check a path that does not redirect, or set --check-header 'X-Forwarded-Proto: https' or --check-status 200-399"
	success, forwarded := []string{"200-299"}, map[string]string{"x-forwarded-proto": "https"}
	for name, c := range map[string]struct {
		server *httptest.Server
		check  fsm.HealthCheck
		want   string
	}{
		"no host":          {plain, fsm.HealthCheck{Path: "/"}, "returned 400 Bad Request" + setHost},
		"forbidden":        {plain, fsm.HealthCheck{Path: "/403"}, "returned 403 Forbidden" + setHost},
		"misdirected":      {plain, fsm.HealthCheck{Path: "/421"}, "returned 421 Misdirected Request" + setHost},
		"not found":        {plain, fsm.HealthCheck{Path: "/404"}, "returned 404 Not Found"},
		"wrong host":       {plain, fsm.HealthCheck{Path: "/", Host: "a.test"}, "returned 400 Bad Request; check that the program accepts the host set with --check-host"},
		"redirect":         {plain, fsm.HealthCheck{Path: "/", Host: host}, ""},
		"refused redirect": {plain, fsm.HealthCheck{Path: "/", Host: host, Statuses: success}, "returned 301 Moved Permanently" + avoidRedirect},
		"header":           {plain, fsm.HealthCheck{Path: "/", Host: host, Statuses: success, Headers: forwarded}, ""},
		"accepted 401":     {plain, fsm.HealthCheck{Path: "/401", Statuses: []string{"200", "401"}}, ""},
		"https":            {secure, fsm.HealthCheck{Path: "/", Host: host, Statuses: success, HTTPS: true}, ""},
		"https by address": {secure, fsm.HealthCheck{Path: "/204", HTTPS: true}, ""},
		"https to http":    {plain, fsm.HealthCheck{Path: "/", HTTPS: true}, "does not use TLS; if the program serves plain HTTP, set --check-https=false"},
	} {
		c.check.Type, c.check.Timeout = fsm.CheckHTTP, fsm.Duration(time.Minute)
		err := agent.New(agent.Config{Cluster: newCluster()}).Ask(t.Context(), c.server.Listener.Addr().String(), c.check)

		got := ""
		if err != nil {
			got = err.Error()
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// listensAt is a driver whose instances all have one address.
type listensAt struct {
	driver.Driver
	address, portName string
}

func (d listensAt) Start(ctx context.Context, s driver.Spec) (driver.Status, error) {
	st, err := d.Driver.Start(ctx, s)
	st.Address, st.PortName = d.address, d.portName
	return st, err
}

// firstCheck returns the first result of an http check of an instance that a handler stands in for, and its port.
func firstCheck(t *testing.T, handler http.HandlerFunc) (result agent.CheckResult, port string) {
	t.Helper()
	return firstCheckOn(t, "", handler)
}

// firstCheckOn is firstCheck for a driver that names the port.
func firstCheckOn(t *testing.T, portName string, handler http.HandlerFunc) (result agent.CheckResult, port string) {
	t.Helper()
	server := httptest.NewServer(handler)
	defer server.Close()
	address := server.Listener.Addr().String()

	c := newCluster()
	check := &fsm.HealthCheck{Type: fsm.CheckHTTP, Timeout: fsm.Duration(time.Minute)}
	c.Must(fsm.InitCluster{ID: "c1"}, fsm.RegisterNode{Node: fsm.Node{Name: node, Incarnation: epoch, Drivers: []string{"fake"}}},
		fsm.PutTemplate{Template: fsm.Template{Name: "app", Driver: "fake", HealthCheck: check}},
		fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "app", MaxSize: 1}},
		fsm.LaunchInstances{Group: "web", Term: 1, Launches: []fsm.Launch{{ID: "i1", Node: node}}})

	d := listensAt{fake.New("fake", fake.Hooks{}), address, portName}
	a := agent.New(agent.Config{Node: node, Incarnation: epoch, Cluster: c, Drivers: []driver.Driver{d}})
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- a.Run(ctx) }()
	defer func() {
		cancel()
		<-done
	}()

	drivertest.Eventually(t, "the first check", func() bool { return len(a.Checks("i1")) > 0 })
	return a.Checks("i1")[0], address[strings.LastIndex(address, ":")+1:]
}

func TestACheckWithoutAResponseNamesItsPort(t *testing.T) {
	got, port := firstCheck(t, func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	if want := "EOF on port " + port; got.Problem != want {
		t.Errorf("got %q, want %q", got.Problem, want)
	}
}

func TestACheckNamesThePortInsideAContainer(t *testing.T) {
	got, _ := firstCheckOn(t, "container port 8080", func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	if got.Problem != "EOF on container port 8080" {
		t.Errorf("got %q", got.Problem)
	}
}

func TestCheckHistoryHasTheStatus(t *testing.T) {
	got, _ := firstCheck(t, func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, "/login", http.StatusFound) })
	if got.Status != http.StatusFound || got.Problem != "" {
		t.Errorf("got %+v", got)
	}
}
