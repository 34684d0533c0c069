package httpapi_test

import (
	"bufio"
	"context"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
)

func TestOutputOfEarlierReleasesIsNotShown(t *testing.T) {
	for document, want := range map[string]string{
		`{"reason":"exit status 1"}`:                                      `{"reason":"exit status 1"}`,
		`{"reason":"exit status 1; last output: pw","term":1}`:            `{"reason":"exit status 1","term":1}`,
		`["a; last output: \"pw\" \\","b; last output: ; last output: "]`: `["a","b"]`,
	} {
		if got := string(httpapi.WithoutOutput([]byte(document))); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

// Until the leader has cleaned the rows of an old release, every route that quotes a reason has to cut it.
func TestNoRouteQuotesOldOutput(t *testing.T) {
	const reason = "exit status 1" + fsm.OutputMarker + "hunter2"
	a := newAPI(t, func(c *httpapi.Config) { c.Explain = func(string) string { return reason } })
	a.cluster.Replace(fsm.NewState())
	a.cluster.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.LevelOperations - 1})
	a.cluster.Must(
		fsm.RegisterNode{Node: fsm.Node{Name: "n1", Incarnation: 1, Drivers: []string{"process"}}},
		fsm.PutTemplate{Template: fsm.Template{Name: "web", Driver: "process", Command: "/bin/true"}},
		fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "web", MaxSize: 1, Desired: 1}},
		fsm.StartRun{Group: "web", Command: []string{"/bin/true"}},
		fsm.StopRun{Group: "web", Run: 1, Cause: reason},
	)
	s := a.cluster.State()
	a.cluster.Must(
		fsm.LaunchInstances{Group: "web", Term: s.Term(), Release: s.LastRollout("web").To, Launches: []fsm.Launch{{ID: "i1", Node: "n1"}}},
		fsm.ReportInstances{Node: "n1", NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: "i1", State: fsm.Failed, Reason: reason}}},
		fsm.AdvanceRollout{Group: "web", Term: s.Term(), Revision: s.LastRollout("web").Revision, State: fsm.RolloutFailed, Outcome: reason},
		fsm.RaiseLevel{To: fsm.NewestLevel},
	)

	names := strings.NewReplacer("{group}", "web", "{service}", "web", "{instance}", "i1", "{node}", "n1", "{rollout}", "1", "{run}", "1")
	quoting := 0
	for _, r := range httpapi.Routes() {
		if r.Method != http.MethodGet || r.Access != httpapi.Viewer {
			continue
		}

		body := a.do(r.Method, names.Replace(r.Path), "").Body.String()
		if strings.Contains(body, "hunter2") {
			t.Errorf("%s has the output: %s", r.Path, body)
		}
		if strings.Contains(body, "exit status 1") {
			quoting++
		}
	}
	if quoting < 10 {
		t.Errorf("only %d routes quote the reason", quoting)
	}
}

// Streams send a row as it was written, before the state has cleaned it.
func TestNoStreamQuotesOldOutput(t *testing.T) {
	for _, path := range []string{"/v1/events", "/v1/state"} {
		a := newAPI(t)
		_, url := live(t, a)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		r, _ := http.NewRequestWithContext(ctx, http.MethodGet, url+path, nil) // the URL is valid
		r.Header.Set("Accept", "text/event-stream")
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		report := fsm.InstanceReport{ID: httpapitest.InstanceID(1), State: fsm.Failed, Reason: "exit status 1" + fsm.OutputMarker + "hunter2"}
		a.cluster.Must(fsm.ReportInstances{Node: "n1", NodeIncarnation: 1, Reports: []fsm.InstanceReport{report}})

		line := ""
		for lines := bufio.NewScanner(resp.Body); !strings.Contains(line, "exit status 1") && lines.Scan(); {
			line = lines.Text()
		}
		if !strings.Contains(line, "exit status 1") || strings.Contains(line, "hunter2") {
			t.Errorf("%s: %s", path, line)
		}
		cancel()
		_ = resp.Body.Close()
	}
}

// failingChecks is a fleet whose instances have failed one check.
type failingChecks struct{ httpapi.Fleet }

func (failingChecks) Checks(context.Context, *fsm.Instance) ([]client.CheckResult, error) {
	return []client.CheckResult{{Problem: "exit status 2", Output: "no such customer"}}, nil
}

func TestOutputOfChecksNeedsTheRightToLogs(t *testing.T) {
	a := newAPI(t, func(c *httpapi.Config) { c.Fleet, c.TokenFile = failingChecks{}, tokenFile(t, goodTokens) })
	path := "/v1/instances/" + a.cluster.State().Instances.Keys("")[0] + "/checks"

	for token, output := range map[string]string{viewerToken: "", operatorToken: "no such customer"} {
		got := want[client.CheckHistory](t, a.do(http.MethodGet, path, "", "Authorization: Bearer "+token), http.StatusOK).Items[0]
		if got.Problem != "exit status 2" || got.Output != output {
			t.Errorf("got %+v, want the output %q", got, output)
		}
	}
}

func TestInstanceOutput(t *testing.T) {
	line := "a" + fsm.OutputMarker + "b"
	a := newAPI(t, func(c *httpapi.Config) {
		c.Output = func(context.Context, *fsm.Instance) (client.InstanceOutput, error) {
			return client.InstanceOutput{Lines: []string{line}}, nil
		}
	})

	id := a.cluster.State().Instances.Keys("")[0]
	out := want[client.InstanceOutput](t, a.do(http.MethodGet, "/v1/instances/"+id+"/output", ""), http.StatusOK)
	if len(out.Lines) != 1 || out.Lines[0] != line {
		t.Errorf("got %+v", out)
	}
	problem(t, a.do(http.MethodGet, "/v1/instances/none/output", ""), http.StatusNotFound, fsm.NotFound)
}
