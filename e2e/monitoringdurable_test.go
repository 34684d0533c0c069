//go:build linux

package e2e_test

import (
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// monitoredHandler gives a key a turn of each kind. It refuses the request "wrong", and fails for the body "bug".
const monitoredHandler = `
def handle(turn):
    kind, body = turn["kind"], turn["body"]
    if body == "bug":
        return {"status": 500}
    if body == "wrong":
        return {"status": 422}
    if kind == "task":
        return {"result": "paid"}
    if kind == "request":
        return {"tasks": [{"body": body}], "alarm": 0.01}
    if kind == "result":
        return {"send": [{"to": "billing", "body": body}]}
    return {"body": "done"}
`

// runningWithDurableKeys starts nodes whose group "app" runs monitoredHandler, at the address of the first.
func runningWithDurableKeys(t *testing.T, nodes int) *installation {
	tier.RequireProgram(t, python)
	f := newFleet(t, nodes)
	s := &installation{fleet: f, t: t, files: filepath.Join(f.dir, "files")}
	s.write("programs/handler.py", monitoredHandler)
	program := s.write("programs/main.py", "#!"+python+"\n"+starterServer(t))
	for _, n := range f.nodes {
		n.flags = []string{"--allow", program, "--internal-addr", n.ip}
	}

	f.startAll()
	f.whole()
	f.reachesNewestLevel()
	s.deploy("app", "turns: true, handles: [tasks, listeners], command: "+program+", "+patientCheck, 1,
		"hosts: ['"+f.nodes[0].ip+"'], routeByShard: {key: 'path:1', durable: true}")
	return s
}

// workOnDurableKeys causes turns of all kinds, a client's mistake and a repair. frame is sent on a WebSocket.
func workOnDurableKeys(s *installation, frame string) error {
	ctx, n := s.t.Context(), s.nodes[0]
	for body, want := range map[string]int{`"order"`: http.StatusOK, `"wrong"`: http.StatusUnprocessableEntity} {
		if status, text, err := askApp(s, http.MethodPost, "/anna", body); status != want {
			return fmt.Errorf("%s has got status %d: %s, %v", body, status, text, err)
		}
	}
	if out, code := paceline(ctx, "--endpoint", n.api(), "durable", "set", "app", "ben", `{"balance": 1}`); code != 0 {
		return errors.New(out)
	}

	l, err := dialSocket(ctx, &http.Client{Transport: &http.Transport{}}, "http://"+n.traffic()+"/room", nil)
	if err != nil {
		return err
	}
	defer l.hangUp()

	_, errOpen := l.readSoon()
	errSend := l.send(frame)
	_, _ = l.readSoon() // its reply, or the end of the connection
	return errors.Join(errOpen, errSend)
}

var (
	durableMetric = regexp.MustCompile(`paceline_(turns|messages|alarms?|tasks|listeners|repairs|erasure|store)_|quota_low`)
	promThreshold = regexp.MustCompile(` > [\d.]+$`)
	// dashboardDefaults fills in the dashboard's variables.
	dashboardDefaults = strings.NewReplacer("$__rate_interval", "5m", "$job", "paceline", "$group", ".*")
)

// checkDurableData has promtool evaluate the queries about durable keys, with the series of two scrapes. Each must return a
// number; a rule without its threshold.
func checkDurableData(t *testing.T, queries []promQuery, before, after map[string]scrapedSample) error {
	var cases []promCase
	for _, q := range queries {
		if durableMetric.MatchString(q.Expr) {
			expr := dashboardDefaults.Replace(promThreshold.ReplaceAllString(q.Expr, ""))
			cases = append(cases, promCase{"count((" + expr + ") >= 0) > bool 0", []float64{1}}) // NaN is not >= 0
		}
	}
	if len(cases) == 0 {
		t.Fatal("no query is about durable keys")
	}
	return evaluate(t, before, after, cases...)
}

// testDurableData is a part of TestMonitoringNames, whose cluster it shares.
func testDurableData(t *testing.T, s *installation, queries []promQuery) {
	tier.RequireProgram(t, "promtool")

	var before, after map[string]scrapedSample
	eventually(t, settleDeadline, "data for each query", func() error {
		if before == nil {
			before = scrapeAll(t, s.fleet)
		}
		if err := workOnDurableKeys(s, `"bug"`); err != nil {
			return err
		}
		after = scrapeAll(t, s.fleet)
		return checkDurableData(t, queries, before, after)
	})

	planted := promQuery{Expr: `histogram_quantile(0.99, sum by (group) (rate(paceline_turns_phase_seconds_bucket[5m]))) > 1`}
	if checkDurableData(t, []promQuery{planted}, before, after) == nil {
		t.Errorf("%s has lost its buckets, and returns data", planted.Expr)
	}
	for series := range after {
		if strings.Contains(series, "anna") {
			t.Errorf("%s has a key", series)
		}
	}
}
