package cluster_test

import (
	"errors"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// lateVoter describes two histories. The late voter's has the higher term, and so wins a cold start against the other two voters.
type lateVoter struct {
	// The numbers of writes that both histories have, that only the late voter has, and that only the other two have.
	common, late, others int
	opts                 []option
}

// fleet returns the three stopped voters. The templates of the late voter begin with "lost", and those of the others with "new".
func (h lateVoter) fleet(t *testing.T, opts ...option) (f *fleet, late *node, losers []*node) {
	t.Helper()
	tier.Require(t, tier.CI)
	f, late, reverted, away := revertedFleetAfter(t, h.common, func(f *fleet, good *node) {
		f.changeLeaders(4)
		putMany(t, good.Cluster, "lost", h.late)
	}, append(opts, h.opts...)...)

	f.goOnWithout(reverted, away, h.others)
	<-time.After(time.Second)
	f.killAll()
	return f, late, f.except(late)
}

// except returns the other nodes, in the order of their names.
func (f *fleet) except(not *node) (others []*node) {
	for _, n := range f.nodes {
		if n != not {
			others = append(others, n)
		}
	}
	return others
}

// delaySaves makes each save of some nodes wait for a function.
func delaySaves(wait func(), nodes ...*node) {
	for _, n := range nodes {
		save := n.cfg.OnLoss
		n.cfg.OnLoss = func(loss cluster.Loss) error {
			wait()
			return save(loss)
		}
	}
}

// wantSaved fails unless each node has saved a committed loss with a template.
func (l *losses) wantSaved(t *testing.T, template string, nodes ...*node) {
	t.Helper()
	for _, n := range nodes {
		if loss := l.first(t, n); !loss.IsCommitted || !loss.State.Templates.Has(template) {
			t.Errorf("%s has not saved %s as committed", n.name, template)
		}
	}
}

// Neither loser can be admitted without the other.
func TestTwoVotersCanLoseToALateOne(t *testing.T) {
	for name, opts := range map[string][]option{"in their logs": nil, "in their snapshots": {shortLog}} {
		runVirtual(t, name, func(t *testing.T) {
			var saved losses
			f, late, losers := lateVoter{late: 2, others: 30, opts: opts}.fleet(t, saved.option)

			f.start(f.nodes...)
			f.converge("lost1", "new0")
			saved.none(t, late)
			saved.wantSaved(t, "new29", losers...)
		})
	}
}

// Raft cannot repair these logs in place.
func TestLosersCatchUp(t *testing.T) {
	for name, c := range map[string]struct {
		lateVoter
		prepare func(late *node, losers []*node)
	}{
		"their logs begin after the leader's end": {lateVoter: lateVoter{late: 2, others: 90}},
		"the leader takes a snapshot between their repairs": {lateVoter{late: 2, others: 30}, func(late *node, losers []*node) {
			late.cfg.Timing.SnapshotInterval = 5 * time.Millisecond
			delaySaves(func() { <-time.After(15 * time.Millisecond) }, losers[1])
		}},
		"their snapshots are newer than the leader's": {lateVoter: lateVoter{common: 60, late: 2, others: 90}},
		"their saves outlast an election": {lateVoter{late: 2, others: 30}, func(_ *node, losers []*node) {
			delaySaves(func() { <-time.After(6 * time.Second) }, losers...)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			eachStore(t, func(t *testing.T, store option) {
				var saved losses
				f, late, losers := c.fleet(t, saved.option, shortLog, store)
				if c.prepare != nil {
					c.prepare(late, losers)
				}

				f.start(f.nodes...)
				f.converge("lost1", "new0")
				saved.none(t, late)
				saved.wantSaved(t, "new29", losers...)

				for _, n := range losers {
					f.votes(n)
					f.until(n.name+" votes by its new log", func() bool { return !n.HasDiscardedLog() })
				}
			})
		})
	}
}

// The two other voters go on with their own history, without a restart. What they have saved stays.
func TestLateVoterIsDeposedDuringTheComparisons(t *testing.T) {
	history := lateVoter{late: 2, others: 30}

	runVirtual(t, "by a loser, while both are saving", func(t *testing.T) {
		var saved losses
		f, late, losers := history.fleet(t, saved.option)
		deposed := make(chan struct{})
		release := sync.OnceFunc(func() { close(deposed) })
		defer release()
		delaySaves(func() { <-deposed }, losers...)

		f.start(f.nodes...)
		f.until("the late voter leads", func() bool { return late.Status().Leader == late.name })
		f.until("a loser leads", func() bool { return late.Status().Leader != late.name && late.Status().Leader != "" })
		release()

		wantKeptHistory(f, &saved, losers)
		saved.wantSaved(t, "lost0", late)
	})

	runVirtual(t, "by its death, while both wait for their admission", func(t *testing.T) {
		var saved losses
		f, late, losers := history.fleet(t, saved.option)
		f.start(f.nodes...)
		f.until("both have stopped serving", func() bool { return losers[0].Halted() != nil && losers[1].Halted() != nil })
		f.kill(late)

		f.until("both serve again", func() bool { return losers[0].Ready() == nil && losers[1].Ready() == nil })
		mustPut(t, losers[0].Cluster, "without-the-late-voter")
		f.start(late)
		wantKeptHistory(f, &saved, losers)
	})
}

// wantKeptHistory fails unless the history of the losers wins after all, and their processes keep running.
func wantKeptHistory(f *fleet, saved *losses, losers []*node) {
	t := f.t.(*testing.T)
	t.Helper()
	processes := []*cluster.Cluster{losers[0].Cluster, losers[1].Cluster}

	f.converge("new29", "lost0")
	saved.wantSaved(t, "new29", losers...)
	for _, c := range processes {
		must(t, c.Err())
	}
}

// A node that has saved for a deposed leader goes on, and can lose newer changes later.
func TestSaveCoversNoLaterChange(t *testing.T) {
	virtual(t, func(t *testing.T) {
		var saved losses
		n := running(t, 1, saved.option).leader()
		<-time.After(time.Second)

		must(t, errors.Join(n.SaveOnce(), n.SaveOnce()))
		mustPut(t, n.Cluster, "later")
		must(t, n.SaveOnce())
		if count := len(saved.of(n)); count != 2 {
			t.Errorf("the node has saved %d times, want 2", count)
		}
		mustPut(t, n.Cluster, "last")
	})
}

// Only one loser discards its log at first, so the other can lead.
func TestLateVoterDiesAfterALoserHasDiscardedItsLog(t *testing.T) {
	virtual(t, func(t *testing.T) {
		f, late, losers := lateVoter{late: 2, others: 30}.fleet(t)
		f.start(f.nodes...)
		<-losers[0].Done()
		f.kill(late)
		f.restarts(losers[0])

		mustPut(t, losers[0].Cluster, "without-the-late-voter")
		sees(t, losers[0], "shared", "new29")
		f.start(late)
		f.converge("without-the-late-voter", "lost0")
	})
}

// The loser has given up its vote, so the two others cannot elect a leader.
func TestAdmittedLoserNamesTheDeadWinner(t *testing.T) {
	tier.Require(t, tier.CI)
	virtual(t, func(t *testing.T) {
		f, loser, reverted, away := revertedFleet(t, func(f *fleet, good *node) {
			putMany(t, good.Cluster, "lost", 60) // its snapshot has them, so it must start anew
			<-time.After(time.Second)
		}, neverOld, shortLog)
		f.goOnWithout(reverted, away, 1)
		winner := f.leader()

		f.start(loser)
		_ = f.ends(loser) // restarts checks the reason
		f.kill(winner)
		f.restarts(loser)
		f.until("the loser names the winner", func() bool { return slices.Equal(loser.AwaitedVoters(within(t)), []string{winner.name}) })
		if s := loser.Status(); s.ClusterID == "" || len(s.Members) > 0 {
			t.Errorf("status cannot recognize a rejoining node by %+v", s)
		}

		f.start(winner)
		f.converge("new0", "lost0")
		if awaited := loser.AwaitedVoters(within(t)); awaited != nil {
			t.Errorf("the loser still waits for %v", awaited)
		}
	})
}

func TestDiscardedLogStillCountsInElections(t *testing.T) {
	tier.Require(t, tier.CI)
	eachStore(t, func(t *testing.T, store option) {
		f, late, reverted, away := revertedFleet(t, func(f *fleet, good *node) {
			f.changeLeaders(4)
			putTwo(f, good)
		}, store)
		old := t.TempDir()
		must(t, os.CopyFS(old, os.DirFS(reverted.cfg.DataDir)))
		f.goOnWithout(reverted, away, 3)
		f.killAll()

		f.start(late, away)
		<-away.Done()
		term := late.Status().Term
		f.killAll()

		for range 2 { // the first start discards the log
			f.start(away)
			if now := away.Status().Term; now != term || away.State().Index() != 0 {
				t.Fatalf("the node is in term %d at index %d, want term %d and an empty log", now, away.State().Index(), term)
			}
			if away.GrantsVote(within(t), reverted.name, term, term) {
				t.Fatalf("the node has voted again in term %d", term)
			}
			f.kill(away)
		}

		must(t, errors.Join(os.RemoveAll(reverted.cfg.DataDir), os.CopyFS(reverted.cfg.DataDir, os.DirFS(old))))
		f.start(away, reverted)
		<-time.After(15 * time.Second)
		if leader := reverted.Status().Leader; leader != "" {
			t.Fatalf("%s leads with a log that is older than the discarded one", leader)
		}

		f.start(late)
		f.converge("lost1", "new0")
	})
}

// One loser stays down, so nobody can admit the other. It must hold the leader's whole history all the same.
func TestWritesAfterAForkSurviveTheLeader(t *testing.T) {
	tier.Require(t, tier.CI)
	for name, history := range map[string]lateVoter{
		"the loser's snapshot is beyond the leader's log": {late: 2, others: 90},
		"the leader's log is beyond the loser's snapshot": {late: 60, others: 25},
	} {
		runVirtual(t, name, func(t *testing.T) {
			f, late, losers := history.fleet(t, shortLog, func(c *cluster.Config) { c.Timing.TrailingLogs = 1000 })
			f.start(late, losers[1])
			f.restarts(losers[1])
			mustPut(t, late.Cluster, "after")
			f.killAll()

			f.start(losers...)
			f.restarts(losers[0])
			mustPut(t, losers[0].Cluster, "without-the-late-voter")
			sees(t, losers[0], "lost1", "after")

			f.start(late)
			f.converge("after", "new0")
		})
	}
}

// A former leader has a long tail that was never committed, and the new leader's snapshot ends inside it.
func TestFollowerAcceptsAppendsAfterASnapshot(t *testing.T) {
	eachStore(t, func(t *testing.T, store option) {
		f := running(t, 3, store, func(c *cluster.Config) { c.Timing.TrailingLogs = 1 })
		former, others := f.leader(), f.followers()
		mustPut(t, former.Cluster, "shared")
		f.allSee("shared")
		f.killAll()
		must(t, cluster.AppendUncommitted(former.cfg, 100))

		f.goOnWithout(others[0], others[1], 10)
		for _, n := range others {
			sees(t, n, "new9")
			must(t, n.SnapshotNow())
		}
		f.changeLeaders(1) // the last leader has an append ready, with entries from before the snapshot
		leader, follower := f.leader(), f.followers()[0]
		f.start(former)
		sees(t, former, "new9")

		f.kill(follower)
		mustPut(t, leader.Cluster, "after")
		sees(t, former, "after")
	})
}
