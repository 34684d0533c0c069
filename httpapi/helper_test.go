package httpapi_test

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/json"
	"flag"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"runtime/debug"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/durablekeys/durablekeystest"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
)

var update = flag.Bool("update", false, "write the golden files anew")

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // the tests make much garbage beside a small heap
	goleak.VerifyTestMain(m)
}

// patience bounds every wait of the tests; nothing depends on its length.
const patience = 20 * time.Second

// api is a server over a cluster of one.
type api struct {
	t       testing.TB
	cluster *httpapitest.Cluster
	sink    *httpapitest.Sink
	server  *httpapi.Server
	log     *bytes.Buffer
}

// authority is the certificate of some authority.
var authority = sync.OnceValue(func() *x509.Certificate {
	s := httptest.NewTLSServer(nil)
	defer s.Close()
	return s.Certificate()
})

func newAPI(t testing.TB, change ...func(*httpapi.Config)) *api {
	t.Helper()
	a := &api{t: t, cluster: httpapitest.New("n1"), sink: &httpapitest.Sink{}, log: &bytes.Buffer{}}
	httpapitest.Web(a.cluster)
	cfg := httpapi.Config{
		Node: "n1", Version: "test", Cluster: a.cluster, Status: a.cluster.Status, Metrics: a.sink,
		Logs: httpapitest.Logs{Text: "one\ntwo\nthree\n"}, Traffic: httpapitest.Traffic{}, Keys: httpapitest.Keys{}, Jobs: httpapitest.Jobs{}, Audit: &httpapitest.Audit{}, WriteTimeout: patience,
		AccessLogs: &httpapitest.AccessLogs{}, DurableKeys: durablekeystest.Inspector{}, DurableSender: &durablekeystest.Sender{}, Repairs: &durablekeystest.Repairer{},
		Eraser: durablekeystest.Eraser{{Node: "n1", IsConfirmed: true}}, DurableCounter: durablekeystest.Inspector{}, DurableRanker: durablekeystest.Inspector{},
		TurnHistory: durablekeystest.TurnHistory{}, Logger: slog.New(slog.NewTextHandler(a.log, nil)),
		Output: func(context.Context, *fsm.Instance) (client.InstanceOutput, error) {
			return client.InstanceOutput{}, nil
		},
	}
	for _, f := range change {
		f(&cfg)
	}
	cfg.Authority = func(context.Context) (*x509.Certificate, error) { return authority(), nil }
	if cfg.TokenFile == "" && cfg.Open == nil {
		cfg.Open = httpapitest.Open
	}
	return a.start(cfg)
}

// start runs the server until the test ends.
func (a *api) start(cfg httpapi.Config) *api {
	a.t.Helper()
	server, err := httpapi.New(cfg)
	must(a.t, err)
	a.server = server
	server.Start()
	a.t.Cleanup(func() { _ = server.Shutdown(context.Background()) })
	return a
}

// newServerOn is another node's API over the same cluster.
func newServerOn(t *testing.T, c *httpapitest.Cluster) *api {
	t.Helper()
	a := &api{t: t, cluster: c, sink: &httpapitest.Sink{}, log: &bytes.Buffer{}}
	return a.start(httpapi.Config{Node: "n2", Cluster: c, Status: c.Status, Open: httpapitest.Open})
}

// connect returns a client of an endpoint until the test ends; the token may be "".
func connect(t *testing.T, endpoint, token string) *client.Client {
	t.Helper()
	c, err := client.New(client.Config{Endpoints: []string{endpoint}, Token: token})
	must(t, err)
	t.Cleanup(c.Close)
	return c
}

// do sends a request; headers are "Name: value" lines.
func (a *api) do(method, path, body string, headers ...string) *httptest.ResponseRecorder {
	return a.send(newRequest(method, path, body, headers...))
}

func newRequest(method, path, body string, headers ...string) *http.Request {
	var r io.Reader
	if body != "" {
		r = strings.NewReader(body)
	}
	req := httptest.NewRequestWithContext(context.Background(), method, path, r)
	req.Host = "n1"
	if body != "" {
		req.Header.Set("Content-Type", "application/json")
	}
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		req.Header.Set(name, value)
	}
	return req
}

func (a *api) send(req *http.Request) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	a.server.ServeHTTP(w, req)
	return w
}

// want checks the status of an answer and decodes its body.
func want[T any](t testing.TB, w *httptest.ResponseRecorder, status int) T {
	t.Helper()
	if w.Code != status {
		t.Fatalf("status %d, want %d: %s", w.Code, status, w.Body)
	}
	var v T
	if w.Body.Len() > 0 {
		if err := json.Unmarshal(w.Body.Bytes(), &v); err != nil {
			t.Fatalf("%v: %s", err, w.Body)
		}
	}
	return v
}

// problem checks that an answer is a complete problem document.
func problem(t testing.TB, w *httptest.ResponseRecorder, status int, code fsm.Kind) client.Problem {
	t.Helper()
	p := want[client.Problem](t, w, status)
	if got := w.Header().Get("Content-Type"); got != client.ProblemType {
		t.Errorf("content type %q", got)
	}
	if p.Code != code || p.Status != status || p.Title == "" || p.Detail == "" || p.RequestID == "" || p.RequestID != w.Header().Get("X-Request-Id") {
		t.Errorf("incomplete problem, want code %s: %s", code, w.Body)
	}
	checkHeaders(t, w.Header())
	return p
}

func checkHeaders(t testing.TB, h http.Header) {
	t.Helper()
	for _, name := range []string{"Paceline-Index", "Paceline-Served-By", "Paceline-Stale-Ms", "X-Request-Id"} {
		if h.Get(name) == "" {
			t.Errorf("the answer has no %s", name)
		}
	}
}

func fieldsOf(p client.Problem) []string {
	var out []string
	for _, f := range p.Errors {
		out = append(out, f.Field)
	}
	return out
}

// must ends the test at an error of its set-up.
func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
