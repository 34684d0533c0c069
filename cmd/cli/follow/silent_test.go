package follow_test

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/follow"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
)

// silencedNodes is a transport to two nodes. Node a reports a rollout once, and then freezes. On node b, it has succeeded.
type silencedNodes struct {
	rollout  fsm.Rollout
	isFrozen atomic.Bool
}

func (s *silencedNodes) RoundTrip(r *http.Request) (*http.Response, error) {
	rollout := s.rollout
	if r.URL.Hostname() == "b" {
		rollout.State = fsm.RolloutSucceeded
	} else if s.isFrozen.Swap(true) {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}

	w := httptest.NewRecorder()
	w.Header().Set("Content-Type", "application/json")
	err := json.NewEncoder(w).Encode(client.GroupStatus{Desired: 1, Healthy: 1, Rollout: &rollout})
	resp := w.Result()
	resp.Request = r
	return resp, err
}

func TestARolloutIsFollowedPastANodeThatGoesSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begun := fsm.Rollout{ID: 2, Group: "web", From: fsm.Release{Template: "web", Version: 1}, To: fsm.Release{Template: "web", Version: 2}}
		begun.State = fsm.RolloutRunning
		c, err := client.New(client.Config{Endpoints: []string{"a:1", "b:1"}, Token: "t", HTTP: &http.Client{Transport: &silencedNodes{rollout: begun}}})
		if err != nil {
			t.Fatal(err)
		}

		out := output.New(io.Discard, io.Discard, func(string) string { return "" }, time.Now)
		out.Format = "table"
		f := follow.Follower{Out: out, Client: c}
		if err := f.Follow(t.Context(), &begun, 0, fsm.RolloutSucceeded); err != nil {
			t.Errorf("the rollout has succeeded, but its command fails: %v", err)
		}
	})
}
