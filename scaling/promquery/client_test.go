package promquery_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/scaling/promquery"
)

// expect checks a part of an error, or a value written as "= 7".
func expect(ctx context.Context, t *testing.T, cfg promquery.Config, query, want string) {
	t.Helper()
	v, _, err := promquery.New(cfg).Query(ctx, query)
	got := fmt.Sprint("= ", v)
	if err != nil {
		got = err.Error()
	}
	if !strings.Contains(got, want) || strings.Contains(got, "127.0.0.1") || strings.Contains(got, "secret") {
		t.Errorf("%.60s: %s, want %s", query, got, want)
	}
}

func file(t *testing.T, content string) string {
	name := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}

func TestFailures(t *testing.T) {
	slow, giveUp := context.WithCancel(t.Context())
	defer giveUp()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, password, _ := r.BasicAuth()
		switch query := r.FormValue("query"); {
		case password != "secret" && r.Header.Get("Authorization") != "Bearer secret":
			w.WriteHeader(http.StatusUnauthorized)
		case query == "slow":
			giveUp()
			<-r.Context().Done()
		case query == "moved":
			http.Redirect(w, r, "/secret", http.StatusFound)
		default:
			_, _ = w.Write([]byte(query))
		}
	}))
	vector := func(series string) string {
		return `{"status":"success","data":{"resultType":"vector","result":[` + series + `]}}`
	}
	cfg, seven := promquery.Config{URL: s.URL, AuthFile: file(t, "secret\n")}, `{"value":[1,"7"]}`
	for query, want := range map[string]string{
		vector(seven): "= 7", vector(""): "no series", vector(seven + "," + seven): "2 series", vector("{}"): "not a number",
		"<html>secret": "not from Prometheus", "moved": "302 Found", strings.Repeat("x", 70_000): "result is too large",
	} {
		expect(t.Context(), t, cfg, query, want)
	}
	expect(slow, t, cfg, "slow", "did not respond in time")
	for auth, want := range map[string]string{file(t, "me:secret"): "= 7", "": "denied access", "/no/secret": "cannot read"} {
		expect(t.Context(), t, promquery.Config{URL: s.URL, AuthFile: auth}, vector(seven), want)
	}
	s.Close()
	expect(t.Context(), t, promquery.Config{URL: "http://127.0.0.1:1"}, "down", "cannot reach")
}

func TestWarnings(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = fmt.Fprintf(w, `{"status":"success",%s}`, r.FormValue("query"))
	}))
	defer s.Close()

	const seven, none = `"data":{"resultType":"scalar","result":[1,"7"]}`, `"data":{"resultType":"vector","result":[]}`
	const storeDown = `"remote_read: Post \"http://me:secret@store/read?key=secret\": dial tcp 127.0.0.1:9: refused"`
	for response, want := range map[string]string{
		seven:                      "7 <nil> ",
		seven + `,"warnings":[]`:   "7 <nil> ",
		seven + `,"infos":["a"]`:   "7 <nil> ",
		seven + `,"warnings":[""]`: "7 <nil> no details",
		seven + `,"warnings":["PromQL info: metric might not be a counter"]`: "7 <nil> ",
		seven + `,"warnings":[` + storeDown + `,"b"]`:                        `7 <nil> remote_read: Post "URL": dial tcp ADDRESS: refused (and 1 more)`,
		none + `,"warnings":["down"]`:                                        "0 the query matches no series, and Prometheus warns: down down",
	} {
		v, warning, err := promquery.New(promquery.Config{URL: s.URL}).Query(t.Context(), response)
		if got := fmt.Sprintf("%v %v %s", v, err, warning); got != want {
			t.Errorf("%s: %q, want %q", response, got, want)
		}
	}
}

func TestStaleResults(t *testing.T) {
	serverTime := time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC) // its clock is far behind
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		evaluated, cached, _ := strings.Cut(r.FormValue("query"), " ")
		age, _ := time.ParseDuration(evaluated)
		w.Header().Set("Date", serverTime.Format(http.TimeFormat))
		w.Header().Set("Age", cached)
		_, _ = fmt.Fprintf(w, `{"status":"success","data":{"resultType":"vector","result":[{"value":[%d.5,"7"]}]}}`, serverTime.Add(-age).Unix())
	}))
	defer s.Close()

	for ages, want := range map[string]string{"0s": "= 7", "4m 60": "= 7", "-1h": "= 7", "1h": "5 minutes old", "0s 3600": "5 minutes old"} {
		expect(t.Context(), t, promquery.Config{URL: s.URL}, ages, want)
	}
}

func TestTenant(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		tenant := r.Header.Get(r.FormValue("query"))
		if tenant == "" {
			w.WriteHeader(http.StatusUnauthorized)
		}
		_, _ = fmt.Fprintf(w, `{"status":"success","data":{"resultType":"scalar","result":[1,%q]}}`, tenant)
	}))
	defer s.Close()

	expect(t.Context(), t, promquery.Config{URL: s.URL}, "X-Scope-OrgID", "--prometheus-tenant")
	expect(t.Context(), t, promquery.Config{URL: s.URL, Tenant: "7"}, "X-Scope-OrgID", "= 7")
	expect(t.Context(), t, promquery.Config{URL: s.URL, Tenant: "8", TenantHeader: "THANOS-TENANT"}, "THANOS-TENANT", "= 8")
}

func TestARealPrometheus(t *testing.T) {
	tier.Require(t, tier.CI)
	tier.RequireProgram(t, "prometheus")
	address := harness.FreeAddr(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	server := exec.CommandContext(ctx, "prometheus", "--config.file", file(t, ""), "--storage.tsdb.path", t.TempDir(),
		"--web.listen-address", address)
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Wait() })
	cfg := promquery.Config{URL: "http://" + address + "/"}
	for c := promquery.New(cfg); async.Sleep(ctx, 20*time.Millisecond); {
		if _, _, err := c.Query(ctx, "1"); err == nil {
			break
		}
	}
	for query, want := range map[string]string{
		"1 + 2": "= 3", "sum(vector(2.5))": "= 2.5", "0 / 0": "= NaN", "1 / 0": "= +Inf", "-1": "= -1", "jobs or vector(0)": "= 0",
		"jobs": "no series", "jobs[1m]": "a range", `"7"`: "not a number", "sum(": "parse error",
		`vector(1) or label_replace(vector(2), "a", "b", "", "")`: "2 series",
	} {
		expect(ctx, t, cfg, query, want)
	}
}
