package cli_test

import (
	"bufio"
	"context"
	"io"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// serveLogs starts an API at which every instance has written the same text.
func serveLogs(t *testing.T, cluster *httpapitest.Cluster, text string) *httptest.Server {
	t.Helper()
	s, err := httpapi.New(httpapi.Config{Node: "n1", Cluster: cluster, Status: cluster.Status, Open: httpapitest.Open, Logs: httpapitest.Logs{Text: text}})
	if err != nil {
		t.Fatal(err)
	}

	s.Start()
	server := httptest.NewServer(s)
	t.Cleanup(func() {
		_ = s.Shutdown(context.Background())
		server.Close()
	})
	return server
}

// After a rollout, the lines of the last minutes are mostly those of replaced instances.
func TestLogsSinceIncludeStoppedInstances(t *testing.T) {
	cluster := httpapitest.New("n1")
	httpapitest.Web(cluster)
	cluster.Report(httpapitest.InstanceID(1), fsm.Stopping, "")
	cluster.Report(httpapitest.InstanceID(1), fsm.Stopped, "")
	server := serveLogs(t, cluster, "one\n")

	stopped, _ := cluster.State().Instances.Get(httpapitest.InstanceID(1))
	for offset, want := range map[time.Duration]bool{-time.Minute: true, time.Minute: false} {
		var notes strings.Builder
		since := stopped.Since.Add(offset).Format(time.RFC3339)
		root := cli.New(cli.Options{Out: io.Discard, Err: &notes, Env: func(string) string { return "" }})
		code := cli.Run(t.Context(), root, []string{"logs", "web", "--since", since, "--endpoint", server.URL})

		if code != exit.OK || strings.Contains(notes.String(), "000001 on n1 stopped") != want {
			t.Errorf("since %s after the stop: exit code %d, notes %q", offset, code, notes.String())
		}
	}
}

// Who follows a group sees the instance that died last, the living ones, and
// those that are launched meanwhile, also when they die at once.
func TestFollowGroup(t *testing.T) {
	cluster := httpapitest.New("n1")
	httpapitest.Web(cluster)
	cluster.Report(httpapitest.InstanceID(1), fsm.Failed, "")
	server := serveLogs(t, cluster, "one\ntwo\n")

	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	r, w := io.Pipe()
	code := make(chan int, 1)
	go func() {
		root := cli.New(cli.Options{Out: w, Err: io.Discard, Env: func(string) string { return "" }})
		code <- cli.Run(ctx, root, []string{"logs", "web", "-f", "--tail", "1", "--endpoint", server.URL})
		_ = w.Close()
	}()
	want := map[string]bool{"000001 n1 | two": true, "000002 n1 | two": true}
	seen := map[string]int{}
	launched := false
	for lines := bufio.NewScanner(r); lines.Scan(); {
		seen[lines.Text()]++
		delete(want, lines.Text())
		switch {
		case len(want) > 0:
		case !launched:
			launched = true
			want["000003 n1 | one"], want["000003 n1 | two"] = true, true
			cluster.Must(fsm.LaunchInstances{Group: "web", Term: fsmtest.Term, Launches: []fsm.Launch{{ID: httpapitest.InstanceID(3), Node: "n1"}}})
			cluster.Report(httpapitest.InstanceID(3), fsm.Failed, "")
		default:
			cancel()
		}
	}
	if got := <-code; got != exit.OK || len(want) > 0 {
		t.Errorf("exit code %d, not seen: %v", got, want)
	}
	for line, n := range seen {
		if n > 1 {
			t.Errorf("%q was shown %d times", line, n)
		}
	}
}

// someRequests is the access log of every group in scripts.
func someRequests() *httpapitest.AccessLogs {
	at := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	return &httpapitest.AccessLogs{Missing: []string{"n3"}, Items: []client.AccessRecord{
		{Time: at.Add(time.Second), Node: "n2", Client: "2001:db8::1", Method: "POST", Host: "shop.test", Path: "/\x1b[2J", Status: 403, Reason: "not admitted", Skipped: 3},
		{
			Time: at, Node: "n1", Client: "192.0.2.1", User: "anna", Method: "GET", Host: "shop.test", Path: "/cart",
			Status: 200, Bytes: 12, DurationMs: 1.5, Instance: "01JB7QK3ZN", UserAgent: "curl/8",
			TraceID: "4bf92f3577b34da6a3ce929d0e0e4736", TurnID: "9c1185a5c5e9fc54612808977ee8f548",
		},
	}}
}
