package cli_test

import (
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
	"github.com/pacelinehq/paceline/scaling/policy"
)

func TestStatusNamesAGroupThatFitsNowhereAtOnce(t *testing.T) {
	for unplaced, want := range map[int]string{
		0: "no problems; group big is starting",
		1: "group big is waiting: 1 instance cannot be placed: no node has 64 cores",
	} {
		cluster := httpapitest.New("n1")
		cluster.Must(
			fsm.PutTemplate{Template: fsm.Template{Name: "big", Driver: "process", Command: fsm.SampleCommand}},
			fsm.PutGroup{Group: fsm.Group{Name: "big", Template: "big", MinSize: 1, MaxSize: 1, Desired: 1}},
		)
		actual := func(*fsm.State, string) (policy.Actual, error) {
			return policy.Actual{Unplaced: unplaced, UnplacedReason: "no node has 64 cores"}, nil
		}

		api, err := httpapi.New(httpapi.Config{Node: "n1", Cluster: cluster, Status: cluster.Status, Open: httpapitest.Open, Actual: actual})
		if err != nil {
			t.Fatal(err)
		}
		server := httptest.NewServer(api)
		t.Cleanup(server.Close)

		var out strings.Builder
		root := cli.New(cli.Options{Out: &out, Err: &out, Env: func(string) string { return "" }})
		code := cli.Run(t.Context(), root, []string{"status", "-e", server.URL})
		if code != exit.OK || !strings.HasPrefix(out.String(), want) {
			t.Errorf("exit code %d, and want %q in:\n%s", code, want, &out)
		}
	}
}
