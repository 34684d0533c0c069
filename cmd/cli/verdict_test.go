package cli_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/fsm"
)

// Client.Why keeps the result of release 0.8.0, because all of the package client is stable.
var _ func(*client.Client, context.Context, string, ...client.Option) (*fsm.Why, error) = (*client.Client).Why

// logReader may read the logs of all groups.
var logReader = client.Caller{Routes: map[string]client.RouteScope{"get-instance-logs": {}}}

// verdictNode serves the group web, which is at its maximum and has no policy. Only the instance web-07 has a log.
func verdictNode(v *client.Verdict, caller client.Caller) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch r.URL.Path {
		case "/v1/groups/web/why":
			why := client.Why{Why: fsm.Why{Group: "web", Summary: "web stays"}}
			if r.FormValue("verdict") == "true" {
				why.Verdict = v
			}
			_ = json.NewEncoder(w).Encode(why)
		case "/v1/groups/web":
			_ = json.NewEncoder(w).Encode(fsm.Group{Name: "web", MinSize: 2, MaxSize: 2})
		case "/v1/whoami":
			_ = json.NewEncoder(w).Encode(caller)
		case "/v1/instances/web-07/logs":
			_, _ = io.WriteString(w, strings.Repeat("- Too many open files\n", 3))
		default:
			w.WriteHeader(http.StatusNotFound)
		}
	}
}

// runWhy runs `group why web` against a node, and returns its output.
func runWhy(ctx context.Context, t *testing.T, node http.HandlerFunc, flags ...string) string {
	t.Helper()
	server := httptest.NewServer(node)
	defer server.Close()

	env := map[string]string{"PACELINE_ENDPOINTS": server.URL, "PACELINE_LOGIN_FILE": filepath.Join(t.TempDir(), "login.json")}
	var got strings.Builder
	root := cli.New(cli.Options{In: strings.NewReader(""), Out: &got, Err: &got, Env: func(name string) string { return env[name] }})
	if code := cli.Run(ctx, root, append([]string{"group", "why", "web"}, flags...)); code != 0 {
		t.Errorf("it exits with %d, and prints\n%s", code, &got)
	}
	return got.String()
}

func TestWhyRequestsOnlyLogsThatItMayRead(t *testing.T) {
	limitedTo := func(pattern string) client.Caller {
		return client.Caller{Routes: map[string]client.RouteScope{"get-instance-logs": {Names: []string{pattern}}}}
	}
	v := &client.Verdict{Symptom: "slow", Instances: []string{"web-07"}}

	for name, c := range map[string]struct {
		caller client.Caller
		reads  bool
	}{
		"a viewer":         {client.Caller{}, false},
		"another team":     {limitedTo("shop-*"), false},
		"the group's team": {limitedTo("w*"), true},
	} {
		// The node would send its log to anybody, so the output shows whether it was requested.
		got := runWhy(t.Context(), t, verdictNode(v, c.caller))
		if strings.Contains(got, "Too many open files") != c.reads {
			t.Errorf("%s gets\n%s", name, got)
		}
	}
}

func TestWatchOfWhyDoesNotWaitForAWrite(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()

	node := verdictNode(&client.Verdict{}, logReader)
	runWhy(ctx, t, func(w http.ResponseWriter, r *http.Request) {
		if !r.URL.Query().Has("index") {
			w.Header().Set(client.HeaderIndex, "7")
			node(w, r)
			return
		}

		if wait := r.FormValue("wait"); wait != "5s" {
			t.Errorf("a new verdict may stay unseen for %s", wait)
		}
		interrupt()
		<-r.Context().Done()
	}, "--watch")
}

func TestWhyShowsTheVerdict(t *testing.T) {
	const advice = "if it should follow its load: paceline group update web --max 10 --scale-on cpu=60\n"
	rows := []client.VerdictRow{
		{Kind: "request", Count: 900, Errors: 4, TypicalMs: 23.4, UsualMs: 2.04},
		{Kind: "alarm", Stage: "commit", Count: 7, TypicalMs: 1250},
	}
	for k := range 50 {
		rows = append(rows, client.VerdictRow{Kind: "request", Instance: fmt.Sprintf("web-%02d", k), Node: "n1", Count: 18})
	}
	calm := []client.ResourceUse{
		{Instance: "web-01", Resource: client.ResourceCPU, Used: 99, Limit: 100},
		{Instance: "web-01", Resource: client.ResourceMemory, Used: 1 << 20, Limit: 1 << 30},
	}
	leak := []client.ResourceUse{{Instance: "web-07", Resource: client.ResourceDescriptors, Used: 600, Limit: 1024, FullInSeconds: 200, Near: true}}
	busy := []client.ResourceUse{{Instance: "web-01", Resource: client.ResourceCPU, Used: 99, Limit: 100, Near: true}, calm[1]}

	for name, c := range map[string]struct {
		verdict *client.Verdict
		want    string
	}{
		"nothing measured": {nil, "web stays\nhint   " + advice},
		"a healthy group": {&client.Verdict{Rows: rows, Resources: calm}, `web stays
  responses   typically 23ms in the last minute, and usually 2.0ms
hint          ` + advice},
		"a leak": {&client.Verdict{Resources: leak}, `limit    instance web-07 uses 600 of its 1024 file descriptors, and will reach that limit in about 3m
log      3 times: Too many open files

web stays
hint   ` + advice},
		"more load": {&client.Verdict{Symptom: "requests wait", Place: client.PlaceLoad, CapacityHelps: true, Resources: busy}, `symptom  requests wait
limit    instance web-01 uses 99% of its CPU

web stays
hint   ` + advice},
		"a slow instance": {
			&client.Verdict{
				Symptom: "slow", Place: client.PlaceInstance, Cause: "one\ninstance", Instances: []string{"web-07"}, Rows: rows,
				Hint: "replace it; details: paceline group why web",
			},
			`symptom  slow
cause    one\ninstance
hint     replace it
log      3 times: Too many open files

LAST MINUTE             COUNT   ERRORS   TYPICAL   USUAL
request                 900     4        23ms      2.0ms
alarm: commit           7       0        1.2s      -
instance web-07 on n1   18      0        -         -
instance web-00 on n1   18      0        -         -
instance web-01 on n1   18      0        -         -
instance web-02 on n1   18      0        -         -

web stays
`},
	} {
		if got := runWhy(t.Context(), t, verdictNode(c.verdict, logReader)); got != c.want {
			t.Errorf("%s: it prints\n%s\nwant\n%s", name, got, c.want)
		}
	}
}
