package cli_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// checkedFleet has one passed health check for every instance. It ends the rollout when it is asked for that.
type checkedFleet struct {
	httpapi.Fleet
	cluster *httpapitest.Cluster
	status  int
}

func (f checkedFleet) Checks(ctx context.Context, _ *fsm.Instance) ([]client.CheckResult, error) {
	passed := []client.CheckResult{{Status: f.status}}
	r := f.cluster.State().LastRollout("web")
	if r.State.Terminal() { // an earlier lookup has timed out
		return passed, nil
	}

	done := fsm.RolloutProgress{State: fsm.RolloutSucceeded, Step: 2}
	_, err := f.cluster.Propose(ctx, fsm.AdvanceRollout{Group: "web", Revision: r.Revision, Term: fsmtest.Term, RolloutProgress: done})
	return passed, err
}

func TestDeployWarnsOfACheckThatPassesByARedirect(t *testing.T) {
	const warning = "warning: the health check of /healthz passes only by a redirect (301 Moved Permanently)"
	for name, c := range map[string]struct {
		status   int
		statuses []string
		warnings int
	}{
		"redirect":          {http.StatusMovedPermanently, nil, 1},
		"accepted redirect": {http.StatusMovedPermanently, []string{"301"}, 0},
		"success":           {http.StatusOK, nil, 0},
		"older node":        {0, nil, 0},
	} {
		t.Run(name, func(t *testing.T) {
			cluster := httpapitest.New("n1")
			check := &fsm.HealthCheck{Type: fsm.CheckHTTP, Path: "/healthz", Statuses: c.statuses}
			cluster.Must(fsm.PutTemplate{Template: fsm.Template{Name: "web", Driver: "process", Command: fsm.SampleCommand, HealthCheck: check}},
				fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "web", MinSize: 2, Desired: 2, MaxSize: 2}})
			cluster.Run("web", httpapitest.InstanceID(1), "n1", "127.0.0.1:20001", fsm.Healthy)
			cluster.Run("web", httpapitest.InstanceID(2), "n1", "127.0.0.1:20002", fsm.Healthy)

			fleet := checkedFleet{cluster: cluster, status: c.status}
			s, err := httpapi.New(httpapi.Config{Node: "n1", Cluster: cluster, Status: cluster.Status, Open: httpapitest.Open, Fleet: fleet})
			if err != nil {
				t.Fatal(err)
			}
			s.Start()
			server := httptest.NewServer(s)
			defer server.Close()
			defer func() { _ = s.Shutdown(context.Background()) }()

			ctx, cancel := context.WithTimeout(t.Context(), 3*patience)
			defer cancel()
			var out, told strings.Builder
			root := cli.New(cli.Options{Out: &out, Err: &told, Env: func(string) string { return "" }})
			code := cli.Run(ctx, root, []string{"deploy", "web", "--endpoint", server.URL})

			got := told.String()
			if code != exit.OK || strings.Count(got, "warning") != c.warnings || strings.Count(got, warning) != c.warnings {
				t.Errorf("exit code %d: %s%s", code, out.String(), got)
			}
		})
	}
}
