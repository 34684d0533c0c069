package sim_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/internal/async"
)

// makeLeader transfers leadership to a machine, and lets it lead for a while.
func (f *fleet) makeLeader(h *host) {
	f.t.Helper()
	must(f.t, f.await(h.name+" leads", func() bool {
		_ = h.node().TransferLeadership(f.t.Context(), h.name) // it is repeated until it has had its effect
		return f.leader() == h
	}))
	must(f.t, f.awaitAll(f.hosts...))
	async.Sleep(f.t.Context(), 2*time.Second)
}

// restart shuts a machine's node down gracefully, and starts it again.
func (f *fleet) restart(h *host) {
	f.t.Helper()
	must(f.t, h.node().Stop(f.t.Context()))
	h.kill(false)
	must(f.t, f.awaitAll(f.hosts...))
	async.Sleep(f.t.Context(), 2*time.Second)
}

// A former leader still has streams to processes that have ended since. They must not cost it an election, after which
// it would wait for a whole timeout. The times are virtual.
func TestFormerLeaderIsElectedAfterRestarts(t *testing.T) {
	for name, replace := range map[string]func(f *fleet, leader, successor *host){
		"transfer": func(f *fleet, leader, successor *host) {
			must(f.t, leader.node().TransferLeadership(f.t.Context(), successor.name))
		},
		"crash": func(_ *fleet, leader, _ *host) { leader.kill(false) }, // the lowest name runs first
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFleet(t, 1, 3)
				must(t, f.awaitAll(f.hosts...))
				n1, n2, n3 := f.hosts[0], f.hosts[1], f.hosts[2]

				f.makeLeader(n1)
				f.makeLeader(n2)
				f.restart(n3)
				f.makeLeader(n3)
				f.restart(n2)

				began := time.Now()
				replace(f, n3, n1)
				must(t, n1.write())
				if gap := time.Since(began); gap >= cluster.LAN().Election {
					t.Errorf("writes have waited for %v", gap)
				}
			})
		})
	}
}
