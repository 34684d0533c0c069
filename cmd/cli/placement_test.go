package cli_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
)

// TestWaitForMoveByLabel moves the instance only when the command asks for the status a second time.
func TestWaitForMoveByLabel(t *testing.T) {
	old, moved := httpapitest.InstanceID(1), httpapitest.InstanceID(2)
	state := httpapitest.New("n1")
	state.Node(fsm.Node{Name: "n2", Labels: map[string]string{"disk": "hdd"}})
	state.Must(
		fsm.PutTemplate{Template: fsm.Template{Name: "db", Driver: "process", Command: fsm.SampleCommand, HealthCheck: &fsm.HealthCheck{Type: fsm.CheckTCP}}},
		fsm.PutGroup{Group: fsm.Group{Name: "db", Template: "db", MinSize: 1, MaxSize: 1, Desired: 1}},
	)
	state.Run("db", old, "n1", "127.0.0.1:9001", fsm.Healthy)

	s, err := httpapi.New(httpapi.Config{Node: "n1", Cluster: state, Status: state.Status, Open: httpapitest.Open})
	if err != nil {
		t.Fatal(err)
	}
	s.Start()

	var reads atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/groups/db/status" && reads.Add(1) == 2 {
			state.Drain(old, fsm.Healthy)
			state.Report(old, fsm.Stopping, "")
			state.Report(old, fsm.Stopped, "")
			state.Run("db", moved, "n2", "127.0.0.1:9002", fsm.Healthy)
		}
		s.ServeHTTP(w, r)
	}))
	defer server.Close()
	defer func() { _ = s.Shutdown(context.Background()) }()

	var out strings.Builder
	root := cli.New(cli.Options{Out: &out, Err: &out, Env: func(string) string { return "" }})
	code := cli.Run(t.Context(), root, []string{"group", "update", "db", "--node-label", "disk=hdd", "--wait", "--endpoint", server.URL})

	_, hasMoved := state.State().Instances.Get(moved)
	if code != 0 || !hasMoved {
		t.Errorf("exit code %d, moved = %v, want 0 after the move:\n%s", code, hasMoved, out.String())
	}
}
