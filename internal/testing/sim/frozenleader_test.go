package sim_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/sim/simnet"
)

// freeze lets nothing reach or leave a machine. What is sent meanwhile arrives after [fleet.heal].
func (f *fleet) freeze(h *host) {
	f.cut(h)
	for k := range maxHosts {
		f.net.SetPath(h.ip, hostIP(k), simnet.Path{CutStreams: true, CutPackets: true})
	}
}

// followersOf lists the other machines that take one for the leader.
func (f *fleet) followersOf(leader *host) []*host {
	return f.where(func(h *host) bool { return h != leader && h.node().Status().Leader == leader.name })
}

// A leader that thaws still sends the heartbeats of its old term. Its successor must not take them for late ones, and
// wait longer for all later leaders. The times are virtual.
func TestLeadersFreezeInARow(t *testing.T) {
	// Raft looks every one to two timeouts whether a whole one has passed.
	longestWait := 3*cluster.LAN().Heartbeat + 10*time.Millisecond

	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 1, 3)
		if err := f.awaitAll(f.hosts...); err != nil {
			t.Fatal(err)
		}

		for k := range 4 {
			async.Sleep(t.Context(), time.Second)
			frozen := f.leader()
			f.freeze(frozen)

			async.Sleep(t.Context(), longestWait)
			if waiting := f.followersOf(frozen); len(waiting) > 0 {
				t.Fatalf("freeze %d: after %v, %s still follows %s", k+1, longestWait, waiting[0].name, frozen.name)
			}

			isReplaced := func() bool {
				leader := f.leader()
				return leader != nil && leader != frozen
			}
			if err := f.await("a successor", isReplaced); err != nil {
				t.Fatal(err)
			}
			async.Sleep(t.Context(), time.Second)
			f.heal()
			if err := f.awaitAll(f.hosts...); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// A leader that is frozen for a moment stands for one that is busy with the handshakes of new nodes.
func TestVotersWaitWhileNodesJoin(t *testing.T) {
	const pause = 600 * time.Millisecond // with the time between two heartbeats, just within the lease

	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 1, 3)
		for len(f.hosts) < maxHosts {
			f.add(hostIP(0)).keys.Secret = f.hosts[0].keys.Secret
		}
		if err := f.awaitAll(f.hosts...); err != nil {
			t.Fatal(err)
		}
		async.Sleep(t.Context(), 2*time.Second)

		leader := f.leader()
		term := leader.node().Status().Term
		f.freeze(leader)
		async.Sleep(t.Context(), pause)
		if following := len(f.followersOf(leader)); following != maxHosts-1 {
			t.Errorf("after %v, only %d nodes follow the leader", pause, following)
		}

		if err := f.awaitWriteBy(f.hosts); err != nil {
			t.Fatal(err)
		}
		if now := f.leader().node().Status().Term; now != term {
			t.Errorf("the term went from %d to %d", term, now)
		}
	})
}
