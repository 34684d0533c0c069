package sim_test

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/sim/simnet"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

// The evidence for node_flapping and udp_blocked names the faulty node, and no other. The times are virtual.
func TestEvidenceOfAFaultyNetwork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		var dropouts []string

		f := newFleet(t, 1, 3)
		for _, h := range f.hosts {
			h.cfg.OnDropout = func(follower string, _ uint64) {
				mu.Lock()
				defer mu.Unlock()
				dropouts = append(dropouts, follower)
			}
		}
		if err := f.awaitAll(f.hosts...); err != nil {
			t.Fatal(err)
		}
		faulty := f.followersOf(f.leader())[0]

		for range 2 {
			async.Sleep(t.Context(), 2*time.Second)
			f.freeze(faulty)
			async.Sleep(t.Context(), 4*time.Second)
			f.heal()
		}
		async.Sleep(t.Context(), 5*time.Second)

		for k := range maxHosts {
			f.net.SetPath(hostIP(k), faulty.ip, simnet.Path{CutPackets: true})
		}
		async.Sleep(t.Context(), diagnosis.Step+time.Second)
		for _, h := range f.hosts {
			if hears := h.node().HeardUDPWithin(diagnosis.Step); hears == (h == faulty) {
				t.Errorf("UDP to %s is blocked; %s hears UDP: %t", faulty.name, h.name, hears)
			}
		}

		mu.Lock()
		defer mu.Unlock()
		if want := []string{faulty.name, faulty.name}; !slices.Equal(dropouts, want) {
			t.Errorf("the dropouts are %q, want %q", dropouts, want)
		}
	})
}
