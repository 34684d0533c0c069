package sim_test

import (
	"context"
	"crypto/ed25519"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/internal/async"
)

const year = 365 * 24 * time.Hour

// TestKeysHaveNoDate keeps a machine off until Raft has dropped it, and five more years. Then
// its clock is ten years wrong, also while it leads, and is set right.
func TestKeysHaveNoDate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 1, 4)
		for _, h := range f.hosts {
			h.cfg.DeadVoterGrace = time.Second // the usual ten minutes only cost CPU time
		}
		must(t, f.awaitAll(f.hosts...))
		first, others, away := f.hosts[0], f.hosts[:3], f.hosts[3]
		away.kill(true)
		must(t, f.await("Raft drops n4", func() bool { return len(first.node().Status().Members) == 3 }))
		for range 2 {
			must(t, first.node().RenewKey(t.Context(), false))
		}
		for _, h := range others {
			h.kill(true)
		}
		async.Sleep(t.Context(), 5*year)
		must(t, f.awaitAll(f.hosts...))
		for _, wrong := range []time.Duration{10 * year, -10 * year, 0} {
			first.kill(false)
			first.change(func() { first.cfg.Clock = func() time.Time { return time.Now().Add(wrong) } })
			must(t, f.awaitAll(first))
			must(t, f.await("n1 leads", func() bool {
				return f.leader() == first || first.node().TransferLeadership(t.Context(), first.name) == nil && f.leader() == first
			}))
			async.Sleep(t.Context(), 3*time.Second)
			must(t, first.write())
			if off := time.Until(first.node().State().Time()); off.Abs() > time.Second {
				t.Errorf("with a leader whose clock is off by %s, the cluster's time is off by %s", wrong, off)
			}
		}
	})
}

// TestRemovalShutsOut removes a stolen machine under load. The leader dies between Raft's
// configuration and the renewal of the key, and the thief opens streams all the time.
func TestRemovalShutsOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 1, 5)
		must(t, f.awaitAll(f.hosts...))
		leader := f.leader()
		rest := f.where(func(h *host) bool { return h != leader })
		stolen, via, rest := rest[0], rest[1], rest[1:]
		stolen.kill(false)
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		defer wg.Wait()
		defer cancel()
		var lastStream time.Time
		wg.Go(func() { lastStream = holdStreams(ctx, stolen, rest) })
		wg.Go(func() {
			for async.Sleep(ctx, 20*time.Millisecond) {
				if err := via.write(); err != nil {
					t.Errorf("a write failed: %v", err)
				}
			}
		})
		async.Sleep(ctx, 30*time.Millisecond)
		began, result := time.Now(), make(chan error, 1)
		wg.Go(func() { result <- via.node().RemoveMember(ctx, stolen.name, true) })
		for via.hasVoter(stolen) && len(result) == 0 {
			async.Sleep(ctx, 100*time.Microsecond)
		}
		leader.kill(false)
		if !leader.node().State().Members.Has(stolen.name) {
			t.Fatal("the leader has died too late for this test")
		}
		must(t, <-result)
		removed := time.Now()
		async.Sleep(ctx, 1500*time.Millisecond)
		cancel()
		wg.Wait()
		t.Logf("the removal took %s; the thief's last stream ended %s after it", removed.Sub(began), lastStream.Sub(removed))
		if lastStream.Before(began) || lastStream.Sub(removed) > time.Second {
			t.Error("the thief's streams did not end with the removal")
		}
		for _, h := range rest {
			if h.savedKeys().Secret == stolen.savedKeys().Secret {
				t.Errorf("%s still has the key that was stolen", h.name)
			}
		}
	})
}

// holdStreams opens streams with a machine's keys until ctx ends, and returns when the last one ended.
func holdStreams(ctx context.Context, stolen *host, members []*host) (last time.Time) {
	f, keys := stolen.f, stolen.savedKeys()
	id, err := peer.NewIdentity(keys.Own, keys.Secret, nil, knowsNobody{})
	if err != nil {
		f.t.Error(err)
		return last
	}
	port := peer.New(peer.Config{
		Name: stolen.name, Members: cluster.Joining{Name: stolen.name}, Network: f.net.Host(stolen.ip), Identity: id, Silence: time.Minute, Logger: f.log,
	})
	var wg sync.WaitGroup
	for k, pause := 0, time.Millisecond; async.Sleep(ctx, pause); k++ {
		to := members[k%len(members)]
		s, err := port.DialAddr(ctx, to.ip+":7701", to.name, peer.Idle)
		if err != nil {
			pause = 100 * time.Millisecond
			continue
		}
		wg.Go(func() {
			s.WaitEnd()
			stolen.change(func() { last = time.Now() })
		})
	}
	port.Close()
	wg.Wait()
	return last
}

// knowsNobody is the roster of somebody who has keys, and no state.
type knowsNobody struct{}

func (knowsNobody) MemberOf(ed25519.PublicKey) string { return "" }
func (knowsNobody) IsInvited(ed25519.PublicKey) bool  { return false }
func (knowsNobody) NewestKey() ed25519.PublicKey      { return nil }
