package cluster_test

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/cluster"
)

// Whoever sends nonsense to the gossip port gets one line a minute.
func TestNonsenseIsLoggedOnceAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		w := cluster.GossipLog(slog.New(slog.NewTextHandler(&out, nil)))
		for i := range 100 {
			fmt.Fprintf(w, "[ERR] memberlist: msg type (%d) not supported from=10.0.0.9:%d\n", i, i)
		}
		fmt.Fprintln(w, "[WARN] memberlist: Refuting a suspect message")
		if n := strings.Count(out.String(), "\n"); n != 2 {
			t.Errorf("%d lines were logged, not 2:\n%s", n, out.String())
		}
		<-time.After(time.Minute)
		fmt.Fprintln(w, "[ERR] memberlist: Failed to decode ping request: EOF from=10.0.0.9:1")
		if !strings.Contains(out.String(), "99 similar lines") {
			t.Errorf("what was left out is not said:\n%s", out.String())
		}
	})
}

// Every node that restarts refutes the news of its own death.
func TestRefutingADeadMessageIsNoWarning(t *testing.T) {
	var out strings.Builder
	w := cluster.GossipLog(slog.New(slog.NewTextHandler(&out, nil)))

	fmt.Fprintln(w, "[WARN] memberlist: Refuting a dead message (from: n1)")
	if !strings.Contains(out.String(), "level=INFO") {
		t.Errorf("logged: %s", out.String())
	}
}

// What Raft says of another node is logged when it lasts, and then once a
// minute: a node that stops, or an election, is no trouble.
func TestTroubleWithPeersIsLoggedWhenItLasts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		l := cluster.RaftLog(slog.New(slog.NewJSONHandler(&out, nil)))
		fail := func(during time.Duration) (lines int) {
			out.Reset()
			for range during / (100 * time.Millisecond) {
				l.Error("failed to appendEntries to", "peer", "n2", "error", "refused")
				l.Error("failed to heartbeat to", "peer", "n2", "error", "refused")
				l.Warn("failed to contact", "server-id", "n2", "time", time.Second)
				<-time.After(100 * time.Millisecond)
			}
			return strings.Count(out.String(), "\n")
		}
		l.Warn("heartbeat timeout reached, starting election", "last-leader-id", "n2")
		if n := fail(time.Second); n != 0 || out.Len() > 0 {
			t.Errorf("%d lines in the first second:\n%s", n, out.String())
		}
		if n := fail(2 * time.Minute); n != 2 {
			t.Errorf("%d lines in two minutes, want 2:\n%s", n, out.String())
		}
		l.Error("failed to persist vote", "error", "disk full")
		if !strings.Contains(out.String(), "disk full") {
			t.Error("what is wrong with this node itself is not logged at once")
		}
	})
}
