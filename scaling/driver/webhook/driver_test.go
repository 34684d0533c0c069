package webhook_test

import (
	"crypto/hmac"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/webhook"
)

// The conformance suite runs in examples/provisioner.
func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var key = []byte(strings.Repeat("k", 32))

const good = `{"id":"a","state":"running","privateAddress":"10.0.0.9:80","publicAddress":"203.0.113.9"}`

func signed(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		mac := hmac.New(sha256.New, key)
		_, _ = fmt.Fprintf(mac, "response\n%s\n%d\n%s", r.Header.Get("Paceline-Signature"), status, body)
		w.Header().Set("Paceline-Signature", fmt.Sprintf("%x", mac.Sum(nil)))
		w.WriteHeader(status)
		_, _ = io.WriteString(w, body)
	}
}

var none = signed(200, `{"machines":[]}`)

func open(t *testing.T, list, start http.HandlerFunc, timeout time.Duration) *webhook.Driver {
	mux := http.NewServeMux()
	mux.Handle("/list", list)
	mux.Handle("/start", start)
	mux.Handle("/elsewhere", signed(200, good))
	server := httptest.NewTLSServer(mux)
	t.Cleanup(server.Close)
	roots := x509.NewCertPool()
	roots.AddCert(server.Certificate())
	d, err := webhook.New(webhook.Config{URL: server.URL, Key: key, Roots: roots, Cluster: func() string { return "c1" }, Poll: time.Millisecond, Timeout: timeout})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = d.Close() })
	return d
}

// Only a signed refusal blames the template.
func TestGarbageBlamesTheNode(t *testing.T) {
	for name, c := range map[string]struct {
		list, start http.HandlerFunc
		says        string
	}{
		"an unsigned refusal": {none, http.NotFound, "no valid signature"},
		"the answer to another request": {none, func(w http.ResponseWriter, r *http.Request) {
			r.Header.Set("Paceline-Signature", "00")
			signed(200, good)(w, r)
		}, "no valid signature"},
		"a redirect":         {none, http.RedirectHandler("/elsewhere", http.StatusTemporaryRedirect).ServeHTTP, "status 307"},
		"no JSON":            {none, signed(200, "<html>"), "an invalid body"},
		"another machine":    {none, signed(200, `{"id":"b","state":"pending"}`), `machine ID, "b"`},
		"another state":      {none, signed(200, `{"id":"a","state":"fine"}`), "pending, running or ended"},
		"a metadata service": {none, signed(200, strings.Replace(good, "10.0.0.9", "169.254.169.254", 1)), "private address"},
		"a name":             {none, signed(200, strings.Replace(good, "10.0.0.9", "localhost", 1)), "private address"},
		"a failure":          {none, signed(500, `{"message":"no capacity"}`), "no capacity"},
		"no list":            {signed(200, "{}"), signed(200, good), `without "machines"`},
		"a refused list":     {signed(404, "{}"), signed(200, good), "rejected list"},
		"an endless list":    {signed(200, strings.Repeat(" ", 17<<20)), signed(200, good), "larger than"},
	} {
		_, err := open(t, c.list, c.start, time.Minute).Start(t.Context(), driver.Spec{ID: "a"})
		if fsm.KindOf(err) != fsm.Unavailable || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: %v (%s)", name, err, fsm.KindOf(err))
		}
	}
}

func TestSlowProvisioner(t *testing.T) {
	hang := func(_ http.ResponseWriter, r *http.Request) { _, _ = io.Copy(io.Discard, r.Body); <-r.Context().Done() }
	if _, err := open(t, none, hang, 50*time.Millisecond).Start(t.Context(), driver.Spec{ID: "a"}); fsm.KindOf(err) != fsm.Unavailable {
		t.Error(err)
	}
}

func TestStartIsRepeatedAfterALostAnswer(t *testing.T) {
	const want = `{"cluster":"c1","id":"a","term":7,"image":"shop","instanceType":"large","resources":{"cpu":2},"userData":"hi","securityGroups":["web"]}`
	var calls atomic.Int32
	d := open(t, none, func(w http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); string(body) != want {
			t.Errorf("the order is %s", body)
		}
		if calls.Add(1) == 1 {
			panic(http.ErrAbortHandler)
		}
		signed(200, good)(w, r)
	}, time.Minute)
	st, err := d.Start(t.Context(), driver.SpecOf(&fsm.Instance{ID: "a", Term: 7},
		&fsm.Template{Image: "shop", InstanceType: "large", Resources: fsm.Resources{CPU: 2}, UserData: "hi", SecurityGroups: []string{"web"}}))
	if err != nil || st.Address != "10.0.0.9:80" || st.PublicAddress != "203.0.113.9" {
		t.Errorf("got %+v, %v", st, err)
	}
}

func TestUnsafeConfiguration(t *testing.T) {
	for _, cfg := range []webhook.Config{{URL: "http://127.0.0.1:9000", Key: key}, {URL: "unix://relative", Key: key}, {URL: "https://10.0.0.1", Key: key[1:]}} {
		if _, err := webhook.New(cfg); fsm.KindOf(err) != fsm.Invalid {
			t.Errorf("%s with a key of %d bytes: %v", cfg.URL, len(cfg.Key), err)
		}
	}
}
