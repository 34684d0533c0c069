package cli_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// servePendingRun serves a run that is pending for two looks and then canceled, in a group with a volume.
func servePendingRun(t *testing.T, volume client.Volume) string {
	var looks atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		run := fsm.Run{Group: "db", ID: 1, State: fsm.RunPending}
		var body any = &run
		switch {
		case r.URL.Path == "/v1/volumes":
			body = client.List[client.Volume]{Items: []client.Volume{volume}}
		case r.Method == http.MethodGet && looks.Add(1) > 2:
			run.State = fsm.RunCanceled
		}

		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(body)
	}))
	t.Cleanup(server.Close)
	return server.URL
}

func TestRunSaysWhatItWaitsFor(t *testing.T) {
	tier.Require(t, tier.CI)
	for want, volume := range map[string]client.Volume{
		"waiting: volume db/data is on node n1, which is down\n": {Attached: true, NodeDown: true},
		"waiting: volume db/data is moving to node n2\n":         {Attached: true, Move: &fsm.VolumeMove{To: "n2", Phase: fsm.MoveWaiting}},
		"": {Attached: true, Move: &fsm.VolumeMove{To: "n2", Phase: fsm.MoveFailed}},
	} {
		volume.Group, volume.Name, volume.Node = "db", "data", "n1"
		for _, flag := range []string{"--interactive=false", "--interactive"} {
			_, stderr := runAgainst(t, []string{servePendingRun(t, volume)}, "run", flag, "db", "--", "psql")

			got, failure, _ := strings.Cut(stderr, "paceline: ")
			if got != want || !strings.Contains(failure, "canceled") {
				t.Errorf("%s prints %q, want %q and the run's end", flag, stderr, want)
			}
		}
	}
}
