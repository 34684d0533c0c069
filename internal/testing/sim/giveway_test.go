package sim_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/sim"
	"github.com/pacelinehq/paceline/internal/testing/sim/simnet"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// wall drops the new connections to some machines.
func (f *fleet) wall(hosts ...*host) {
	for _, h := range hosts {
		for k := range maxHosts {
			f.net.SetPath(hostIP(k), h.ip, simnet.Path{DropsDials: true, Jitter: time.Millisecond})
		}
	}
}

// restartAtOnce replaces the processes of some machines, which ends their connections.
func (f *fleet) restartAtOnce(hosts ...*host) {
	for _, h := range hosts {
		h.kill(false)
		h.start()
	}
}

func (f *fleet) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

// settle starts all machines, and returns the leader and the others once the cluster has a feature level.
func (f *fleet) settle(level int) (leader *host, others []*host) {
	f.t.Helper()
	f.must(f.awaitAll(f.hosts...))
	f.must(f.await("the feature level", func() bool { return f.leader() != nil && f.leader().node().State().Level() == level }))
	async.Sleep(f.t.Context(), 5*time.Second)

	leader = f.leader()
	return leader, f.where(func(h *host) bool { return h != leader })
}

// awaitSuccessor waits until another machine leads, and some machines accept writes. The times are virtual.
func (f *fleet) awaitSuccessor(old *host, writers []*host) {
	f.t.Helper()
	began := time.Now()
	f.must(f.await("a successor", func() bool { return f.leader() != nil && f.leader() != old }))
	f.must(f.await("writes", func() bool {
		return !slices.ContainsFunc(writers, func(h *host) bool { return !h.runs() || h.write() != nil })
	}))

	took := time.Since(began)
	f.t.Logf("writes succeed after %s", took)
	if took > 10*time.Second {
		f.t.Error("that is too late")
	}
}

// expectStays checks that a machine keeps leading in its term.
func (f *fleet) expectStays(leader *host) {
	f.t.Helper()
	term := leader.node().Status().Term
	async.Sleep(f.t.Context(), 20*time.Second)
	if s := leader.node().Status(); s.Leader != leader.name || s.Term != term {
		f.t.Fatalf("%s led in term %d, and now knows the leader %q in term %d", leader.name, term, s.Leader, s.Term)
	}
}

func TestWalledLeaderGivesWay(t *testing.T) {
	for voters, restarted := range map[int]int{3: 2, 5: 3} {
		t.Run(fmt.Sprint(voters, " voters"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFleet(t, 1, voters)
				walled, others := f.settle(fsm.NewestLevel)
				f.wall(walled)
				f.restartInTurn(others[:restarted])
				f.awaitSuccessor(walled, others)
				f.expectStays(f.leader())

				f.heal()
				f.must(f.await("it leads again", func() bool {
					return f.leader() == walled || walled.node().TransferLeadership(t.Context(), walled.name) == nil
				}))
				f.expectStays(walled)
			})
		})
	}
}

// After a power cut, the leader does not see the followers' streams end.
func TestWalledLeaderGivesWayAfterQuickRestarts(t *testing.T) {
	for _, isSilent := range []bool{false, true} {
		t.Run(fmt.Sprint("silent=", isSilent), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFleet(t, 1, 3)
				walled, others := f.settle(fsm.NewestLevel)
				f.wall(walled)
				for _, h := range others {
					async.Sleep(t.Context(), time.Second)
					h.kill(isSilent)
					h.start()
				}
				f.awaitSuccessor(walled, others)
			})
		})
	}
}

func TestHealthyLeaderAsksNoQuestions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 1, 3)
		leader, others := f.settle(fsm.NewestLevel)
		for _, h := range others {
			h.node().Handle("raft.reach", func(context.Context, []byte) ([]byte, error) {
				t.Error("the leader has asked", h.name)
				return nil, nil
			})
		}
		f.expectStays(leader)
	})
}

// The node that has given way stays current if the next leader can dial it, so it could win each later election.
func TestWalledNodeDoesNotCampaign(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 1, 5)
		walled, others := f.settle(fsm.NewestLevel)
		exempt := others[3]
		f.wall(walled)
		f.net.SetPath(exempt.ip, walled.ip, simnet.Path{Jitter: time.Millisecond})
		f.restartInTurn(others[:3])
		f.awaitSuccessor(walled, others)

		for range 6 {
			f.must(f.await("the exempt node leads", func() bool {
				return f.leader() == exempt || exempt.node().TransferLeadership(t.Context(), exempt.name) == nil
			}))
			f.must(f.await("the walled node follows", func() bool { return slices.Contains(f.followersOf(exempt), walled) }))
			async.Sleep(t.Context(), 3*time.Second)
			if err := exempt.node().TransferLeadership(t.Context(), walled.name); err == nil {
				t.Fatal("the walled node has accepted a transfer")
			}

			term := exempt.node().Status().Term
			f.freeze(exempt)
			async.Sleep(t.Context(), 2*time.Second)
			if now := walled.node().Status().Term; now != term {
				t.Fatalf("the walled node has gone from term %d to %d, which only its own campaign can do", term, now)
			}

			f.heal()
			f.wall(walled)
			f.net.SetPath(exempt.ip, walled.ip, simnet.Path{Jitter: time.Millisecond})
		}
	})
}

// A leader that only Raft reaches is better than none.
func TestWalledLeaderReturnsIfNobodyElseLeads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 1, 3)
		walled, others := f.settle(fsm.NewestLevel)
		f.wall(walled)
		f.restartInTurn(others)

		// The others pass the check, and then lose each other.
		term := walled.node().Status().Term
		for began := time.Now(); !slices.ContainsFunc(others, func(h *host) bool { return h.runs() && h.node().Status().Term > term }); {
			if time.Since(began) > standStill {
				t.Fatal("nobody was told to campaign")
			}
			async.Sleep(t.Context(), 100*time.Microsecond)
		}
		f.net.SetPath(others[0].ip, others[1].ip, simnet.Path{CutStreams: true})

		f.must(f.await("it leads again", func() bool { return f.leader() == walled && walled.node().Status().Term > term }))
	})
}

func TestLeaderStays(t *testing.T) {
	for name, c := range map[string]struct {
		voters int
		// holds keeps the cluster at the level of the previous release.
		holds bool
		fault func(f *fleet, leader *host, others []*host)
	}{
		"old connections work": {voters: 3, fault: func(f *fleet, leader *host, _ []*host) { f.wall(leader) }},
		"one follower of two": {voters: 3, fault: func(f *fleet, leader *host, others []*host) {
			f.wall(leader)
			f.restartAtOnce(others[0])
		}},
		"two followers of four": {voters: 5, fault: func(f *fleet, leader *host, others []*host) {
			f.wall(leader)
			f.restartAtOnce(others[:2]...)
		}},
		"the followers cannot dial each other": {voters: 3, fault: func(f *fleet, leader *host, others []*host) {
			f.wall(leader)
			f.net.SetPath(others[0].ip, others[1].ip, simnet.Path{DropsDials: true})
			f.restartInTurn(others)
		}},
		"a follower has lost its log": {voters: 3, fault: func(f *fleet, leader *host, others []*host) {
			f.wall(leader)
			f.restartAtOnce(others[0])
			async.Sleep(f.t.Context(), 12*time.Second)
			others[1].kill(false)
			others[1].change(func() { others[1].cfg.Storage = sim.NewDisk() })
			others[1].start()
		}},
		"only a reverted follower has stored the last write": {voters: 3, fault: func(f *fleet, leader *host, others []*host) {
			image := others[1].disk.Image()
			f.wall(leader)
			f.restartAtOnce(others[0]) // it accepts no entries while it tries to compare its log
			async.Sleep(f.t.Context(), time.Second)
			f.must(leader.write())
			others[1].kill(false)
			others[1].disk.Revert(image)
			others[1].start()
		}},
		"a follower's disk is full": {voters: 3, fault: func(f *fleet, leader *host, others []*host) {
			isFull := func() []fsm.NodeCondition { return []fsm.NodeCondition{{Type: fsm.ConditionDiskFull}} }
			others[1].change(func() { others[1].cfg.Conditions = isFull })
			f.wall(leader)
			f.restartInTurn(others)
		}},
		"older nodes may be members": {voters: 3, holds: true, fault: func(f *fleet, leader *host, others []*host) {
			f.wall(leader)
			f.restartInTurn(others)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, level := newFleet(t, 1, c.voters), fsm.NewestLevel
				if c.holds {
					level = fsm.LevelDefaults
					f.hosts[0].cfg.HoldFeatureLevel = level
				}

				leader, others := f.settle(level)
				term := leader.node().Status().Term
				c.fault(f, leader, others)
				f.expectStays(leader)
				if now := leader.node().Status().Term; now != term {
					t.Errorf("the term went from %d to %d", term, now)
				}
			})
		})
	}
}

// restartInTurn pauses between the restarts, so that the leader keeps its quorum, and Raft has no reason for an election.
func (f *fleet) restartInTurn(hosts []*host) {
	for k, h := range hosts {
		if k > 0 {
			async.Sleep(f.t.Context(), 12*time.Second)
		}
		f.restartAtOnce(h)
	}
}

// TestShardsLeaveAWalledFollower has a Raft leader that still reaches the walled node, and so sees no fault itself.
func TestShardsLeaveAWalledFollower(t *testing.T) {
	onlyInSim(t)
	t.Parallel()
	requireNoViolations(t, simulate(t, sim.Options{
		Seed: uint64(*firstSeed), Nodes: 5, Clients: sim.NoClients, Load: 5 * time.Second, Faults: []sim.FaultKind{}, Keyspace: true, Outage: sim.WallFollower,
	}))
}

// TestWalls checks the histories of clients while leaders give way among other faults.
func TestWalls(t *testing.T) {
	tier.Require(t, tier.Nightly)
	faults := []sim.FaultKind{sim.WallLeader, sim.WallLeader, sim.KillNode, sim.LossyNet, sim.SlowNet, sim.Transfer}
	for seed := *firstSeed; seed < *firstSeed+max(1, simSeeds()/20); seed++ {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			t.Parallel()
			requireNoViolations(t, simulate(t, sim.Options{Seed: uint64(seed), Faults: faults, Keyspace: true}))
		})
	}
}
