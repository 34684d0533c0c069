package follow_test

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/follow"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/phrase"
)

func TestAnOldVersionThatRoutesByShardIsNotSaidToHaveKeptServing(t *testing.T) {
	for name, c := range map[string]struct {
		group *fsm.Group
		want  string
	}{
		"balanced":   {&fsm.Group{Service: &fsm.Service{}}, "rolled back to v1, which kept serving throughout\n"},
		"by shard":   {&fsm.Group{Service: &fsm.Service{RouteByShard: &fsm.ShardRoute{}}}, "rolled back to v1\n"},
		"unreadable": {nil, "rolled back to v1\n"},
	} {
		t.Run(name, func(t *testing.T) {
			if got := followRollback(t, c.group); !strings.HasSuffix(got, c.want) {
				t.Errorf("got %q, want it to end in %q", got, c.want)
			}
		})
	}
}

// followRollback returns the report of a rollout that is rolled back while the old version is healthy. A nil group cannot be read.
func followRollback(t *testing.T, group *fsm.Group) string {
	begun := fsm.Rollout{ID: 2, Group: "web", From: fsm.Release{Template: "web", Version: 1}, To: fsm.Release{Template: "web", Version: 2}}
	begun.State = fsm.RolloutRunning
	ended := begun
	ended.State = fsm.RolloutRolledBack

	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch {
		case strings.HasSuffix(r.URL.Path, "/status"):
			_ = json.NewEncoder(w).Encode(client.GroupStatus{Desired: 1, Healthy: 1, Rollout: &ended})
		case group == nil:
			w.WriteHeader(http.StatusForbidden)
		default:
			_ = json.NewEncoder(w).Encode(group)
		}
	}))
	defer server.Close()
	c, err := client.New(client.Config{Endpoints: []string{server.URL}, Token: "test"})
	if err != nil {
		t.Fatal(err)
	}

	var report strings.Builder
	out := output.New(&report, io.Discard, func(string) string { return "" }, time.Now)
	out.Format = "table"
	f := follow.Follower{Out: out, Client: c}
	if err := f.Follow(t.Context(), &begun, 0, fsm.RolloutSucceeded); err == nil {
		t.Error("the rollback is reported as a success")
	}
	return report.String()
}

func TestTheHintOfAFailedRolloutDependsOnTheExit(t *testing.T) {
	for reason, want := range map[string]string{
		"exit status 0 after 5ms": "a program that only runs from a cron needs --min 0 --max 0",
		"exit status 1 after 5ms": "deploy a working version",

		"exit status 0 after 5ms (" + phrase.LeftProcesses + ")": "keep the program in the foreground",
	} {
		r := &fsm.Rollout{Group: "tick"}
		r.State, r.Outcome = fsm.RolloutFailed, "3 of 3 launches failed: "+reason

		if hint := follow.NextStepHint(r); !strings.Contains(hint, want) {
			t.Errorf("%s: %s", reason, hint)
		}
	}
}
