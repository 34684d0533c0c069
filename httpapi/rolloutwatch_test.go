package httpapi_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

func TestWatchEventsAndMetric(t *testing.T) {
	a := newAPI(t)
	a.cluster.Group("api", nil)
	shows := func(path, text string) {
		t.Helper()
		if !strings.Contains(a.do("GET", path, "").Body.String(), text) {
			t.Errorf("%s lacks %s", path, text)
		}
	}

	a.cluster.BeginWatch("api")
	shows("/v1/status", "watching the last rollout")

	a.cluster.AdvanceWatch("api", fsm.WatchComparing, "")
	shows("/v1/status", "comparing with v1")

	a.cluster.AdvanceWatch("api", fsm.WatchWatching, "")
	a.cluster.BeginWatch("api")
	a.cluster.AdvanceWatch("api", fsm.WatchPassed, "")
	a.cluster.BeginWatch("api")
	a.cluster.AdvanceWatch("api", fsm.WatchReported, "")
	a.cluster.BeginWatch("api")
	a.cluster.AdvanceWatch("api", fsm.WatchComparing, "")
	a.cluster.AdvanceWatch("api", fsm.WatchRolledBack, "the last verdict")
	shows("/metrics", `paceline_group_watch{group="api",state="rolled_back"} 1`)

	var got []string
	for _, e := range slices.Backward(recent(t, a, "?type=rollout&limit=1000", "the last verdict")) {
		state, isOfWatch := strings.CutPrefix(e.Type, "rollout.watch_")
		if isOfWatch {
			got = append(got, state)
		}
	}
	expected := []string{"comparing", "resumed", "ended", "passed", "reported", "comparing", "rolled_back"}
	if !slices.Equal(got, expected) {
		t.Errorf("got the events %q, want %q", got, expected)
	}
}
