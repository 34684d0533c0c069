package sim_test

import (
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/sim/simnet"
)

// TestStandStills sets up what TestMajorityElects has found, because a seed does not repeat the
// order of goroutines. Each case gets the founders, of which the first leads, and returns a majority.
func TestStandStills(t *testing.T) {
	for _, c := range []struct {
		name     string
		founders int
		setUp    func(f *fleet, n []*host) []*host
	}{
		{"a voter has missed a promotion", 3, func(f *fleet, n []*host) []*host {
			spare := f.invite()
			f.beginRemoval(n[2], n[1])
			f.cut(n[1])
			f.awaitVote(spare)
			return []*host{n[1], spare}
		}},
		{"only the removed voter knows of its removal", 4, func(f *fleet, n []*host) []*host {
			for _, h := range n[1:3] { // they answer the leader, so it begins, but they die before the entry arrives
				f.net.SetPath(n[0].ip, h.ip, simnet.Path{Delay: 30 * time.Millisecond})
			}
			f.beginRemoval(n[3], n[3])
			return n[1:]
		}},
		{"the key of a new voter is newer than its state", 5, func(f *fleet, n []*host) []*host {
			n[1].kill(false)
			spare := f.invite()
			must(f.t, n[0].node().RemoveMember(f.t.Context(), n[4].name, true))
			f.awaitVote(spare)
			n[2].kill(false)
			must(f.t, spare.node().RenewKey(f.t.Context(), false))
			async.Sleep(f.t.Context(), 50*time.Millisecond)
			return []*host{n[1], n[2], spare}
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFleet(t, 1, c.founders)
				must(t, f.awaitAll(f.hosts...))
				majority := c.setUp(f, f.hosts)
				for _, h := range f.hosts {
					h.kill(false)
				}
				must(t, f.awaitWriteBy(majority))
			})
		})
	}
}

// invite adds a machine to the cluster.
func (f *fleet) invite() *host {
	h := f.add(hostIP(0))
	must(f.t, h.join(f.t.Context(), f.hosts[0].node()))
	must(f.t, f.awaitAll(h))
	return h
}

// beginRemoval has the leader remove a voter, and returns as soon as a witness has the entry.
func (f *fleet) beginRemoval(voter, witness *host) {
	leader := f.leader().node()
	f.wg.Go(func() { f.log.Info("REMOVED", "error", leader.RemoveMember(f.t.Context(), voter.name, true)) })
	for began := time.Now(); witness.hasVoter(voter); async.Sleep(f.t.Context(), 100*time.Microsecond) {
		if time.Since(began) > time.Second {
			f.t.Fatalf("%s does not hear of the removal", witness.name)
		}
	}
}

// awaitVote waits until a machine's promotion is committed.
func (f *fleet) awaitVote(h *host) {
	must(f.t, f.await("a promotion", func() bool { return h.hasVoter(h) && h.write() == nil }))
}

// hasVoter reports whether another machine votes, by this machine's log.
func (h *host) hasVoter(other *host) bool {
	return slices.Contains(h.configuration(math.MaxUint64).voters, other.name)
}
