package cli_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

func TestDeploySaysWhatItHasLeft(t *testing.T) {
	succeed := fsm.AdvanceRollout{Group: "chat", Term: fsmtest.Term, Revision: fsm.AnyRevision, State: fsm.RolloutSucceeded}
	rooms := fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "rooms", Owners: "chat", Shards: 4}}

	for name, tc := range map[string]struct {
		meanwhile []fsm.Command
		want, not string
	}{
		"its keyspace is missing": {[]fsm.Command{succeed}, "paceline keyspace create rooms --owners chat", "every node routes"},
		"its keyspace exists":     {[]fsm.Command{succeed, rooms}, "every node routes", "keyspace create"},
		"it is superseded":        {[]fsm.Command{fsm.RestartGroup{Group: "chat"}}, "settings of this deploy", "every node routes"},
	} {
		t.Run(name, func(t *testing.T) {
			cluster := httpapitest.New("n1")
			cluster.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
			api, err := httpapi.New(httpapi.Config{Node: "n1", Cluster: cluster, Status: cluster.Status, Open: httpapitest.Open})
			if err != nil {
				t.Fatal(err)
			}

			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if first := cluster.State().ActiveRollout("chat"); first != nil && first.ID == 1 && r.URL.Path == "/v1/groups/chat/status" {
					cluster.Must(tc.meanwhile...)
				}
				api.ServeHTTP(w, r)
			}))
			t.Cleanup(server.Close)

			var out strings.Builder
			root := cli.New(cli.Options{Out: &out, Err: &out, Env: func(string) string { return "" }})
			cli.Run(t.Context(), root, strings.Fields("deploy chat --command @sample --route --route-by-shard rooms --shard-key path:2 -e "+server.URL))
			if !strings.Contains(out.String(), tc.want) || strings.Contains(out.String(), tc.not) {
				t.Errorf("want %q and not %q in:\n%s", tc.want, tc.not, &out)
			}
		})
	}
}
