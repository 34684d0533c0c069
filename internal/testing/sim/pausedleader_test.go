package sim_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// A leader that hears nobody for a moment stands for one that gets no CPU time. The times are virtual.
func TestPausedLeader(t *testing.T) {
	for name, tt := range map[string]struct {
		nodes int
		pause time.Duration
		stays bool
	}{
		"a small cluster keeps its short lease": {7, 300 * time.Millisecond, false},
		"a large one waits":                     {8, 300 * time.Millisecond, true},
		"but not for long":                      {8, time.Second, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFleet(t, 1, 3)
				for len(f.hosts) < tt.nodes {
					f.add(hostIP(0)).keys.Secret = f.hosts[0].keys.Secret
				}
				if err := f.awaitAll(f.hosts...); err != nil {
					t.Fatal(err)
				}
				async.Sleep(t.Context(), 15*time.Second) // joins lengthen the timers, too

				leader := f.leader()
				if level := leader.node().State().Level(); level != fsm.NewestLevel {
					t.Fatalf("the feature level is %d", level)
				}
				term := leader.node().Status().Term

				f.cut(leader)
				async.Sleep(t.Context(), tt.pause)
				if leads := leader.node().Status().Leader == leader.name; leads != tt.stays {
					t.Errorf("after %v, it leads: %t", tt.pause, leads)
				}

				if err := f.awaitWriteBy(f.hosts); err != nil {
					t.Fatal(err)
				}
				if now := f.leader().node().Status().Term; (now == term) != tt.stays {
					t.Errorf("the term went from %d to %d", term, now)
				}
			})
		})
	}
}
