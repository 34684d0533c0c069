package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/cluster/safeguard"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// losses collects what the nodes of a fleet save.
type losses struct {
	mu     sync.Mutex
	byNode map[string][]cluster.Loss
	isFull atomic.Bool
}

func (l *losses) option(c *cluster.Config) {
	name := c.Name
	c.OnLoss = func(loss cluster.Loss) error {
		if l.isFull.Load() {
			return os.ErrPermission
		}

		l.mu.Lock()
		defer l.mu.Unlock()
		if l.byNode == nil {
			l.byNode = map[string][]cluster.Loss{}
		}
		if !loss.IsRoutine {
			l.byNode[name] = append(l.byNode[name], loss)
		}
		return nil
	}
}

func (l *losses) of(n *node) []cluster.Loss {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.byNode[n.name])
}

// first returns the first loss of a node, which must have one.
func (l *losses) first(t *testing.T, n *node) cluster.Loss {
	t.Helper()
	list := l.of(n)
	if len(list) == 0 {
		t.Fatalf("%s has saved nothing", n.name)
	}
	return list[0]
}

// none fails if one of the nodes has a loss.
func (l *losses) none(t *testing.T, nodes ...*node) {
	t.Helper()
	for _, n := range nodes {
		for _, loss := range l.of(n) {
			t.Errorf("%s reports the loss of entries %d to %d: %v", n.name, loss.From, loss.To, changedNames(loss))
		}
	}
}

func changedNames(loss cluster.Loss) (names []string) {
	for _, record := range loss.Records {
		for _, row := range record.Rows {
			names = append(names, row.Key)
		}
	}
	return names
}

// converge restarts the nodes that ask for it, until all have one template and lack another. Then each must accept a write.
func (f *fleet) converge(has, lacks string) {
	f.t.Helper()
	f.eventually("all nodes have one history", func() (err error) {
		for _, n := range f.nodes {
			if errors.Is(n.Err(), cluster.ErrRestart) {
				f.restarts(n)
			}
			if s := n.State(); !s.Templates.Has(has) || s.Templates.Has(lacks) || n.Halted() != nil {
				err = fmt.Errorf("%s is at index %d: %s", n.name, s.Index(), n.Status().Problem)
			}
		}
		return err
	})

	for _, n := range f.nodes {
		mustPut(f.t, n.Cluster, "through-"+n.name)
		f.allSee("through-" + n.name)
	}
}

// goOnWithout starts two voters, and has them write once they no longer wait for the third.
func (f *fleet) goOnWithout(reverted, away *node, writes int) {
	f.t.Helper()
	f.start(reverted, away)
	putMany(f.t, away.Cluster, "new", writes)
}

// changeLeaders raises the term, without a write.
func (f *fleet) changeLeaders(times int) {
	for range times {
		from := f.leader()
		f.transferTo(f.followers()[0].name, func() *node { return from })
	}
}

func shortLog(c *cluster.Config) {
	c.Timing.SnapshotInterval, c.Timing.SnapshotThreshold, c.Timing.TrailingLogs = 100*time.Millisecond, 20, 5
}

func TestLateVoterSavesWhatItGivesUp(t *testing.T) {
	tier.Require(t, tier.CI)
	for name, c := range map[string]struct {
		// The elections and the writes in the history that is lost, and the writes in the other one.
		elections, lost, kept int
		isShort               bool
	}{
		"the leader has a higher term":             {elections: 0, lost: 3, kept: 1},
		"both histories use one term":              {elections: 1, lost: 3, kept: 10},
		"the late voter has the higher term":       {elections: 4, lost: 3, kept: 1},
		"the leader sends a snapshot":              {elections: 0, lost: 3, kept: 60, isShort: true},
		"the snapshot has the late voter's term":   {elections: 1, lost: 3, kept: 60, isShort: true},
		"the late voter's snapshot is beyond it":   {elections: 0, lost: 60, kept: 1, isShort: true},
		"both have shortened their logs meanwhile": {elections: 1, lost: 60, kept: 120, isShort: true},
	} {
		runVirtual(t, name, func(t *testing.T) {
			var saved losses
			opts := []option{saved.option, neverOld}
			if c.isShort {
				opts = append(opts, shortLog)
			}
			f, good, reverted, away := revertedFleet(t, func(f *fleet, good *node) {
				f.changeLeaders(c.elections)
				mustPropose(t, good.Cluster, fsm.DeleteToken{Token: "ci"})
				putMany(t, good.Cluster, "lost", c.lost)
				<-time.After(time.Second)
			}, opts...)

			f.goOnWithout(reverted, away, c.kept)
			<-time.After(time.Second)
			f.start(good)
			f.converge("new0", "lost0")
			f.votes(good)
			same(t, f)

			saved.none(t, reverted, away)
			loss := saved.first(t, good)
			names := append(changedNames(loss), loss.RevivedTokens()...)
			if !loss.IsCommitted || !slices.Contains(names, "ci") || slices.Contains(names, "shared") {
				t.Errorf("the loss is committed: %t, and names %v", loss.IsCommitted, names)
			}
			if last := fmt.Sprint("lost", c.lost-1); !loss.State.Templates.Has(last) {
				t.Errorf("the saved state lacks %s", last)
			}
			if loss.IsPartial != (c.lost > 20) {
				t.Errorf("the list of changes is partial: %t", loss.IsPartial)
			}
		})
	}
}

func TestWithoutTheComparisonALossIsSilent(t *testing.T) {
	virtual(t, func(t *testing.T) {
		var saved losses
		f, good, reverted, away := revertedFleet(t, putLater, saved.option, func(c *cluster.Config) { c.Omit = safeguard.SaveLostLog })
		f.goOnWithout(reverted, away, 1)
		f.start(good)
		f.converge("new0", "later")
		saved.none(t, good)
	})
}

// The log cannot prove that its last entry was committed.
func TestLostLastEntryIsSavedAsUncertain(t *testing.T) {
	virtual(t, func(t *testing.T) {
		var saved losses
		f, good, reverted, away := revertedFleet(t, putLater, saved.option)
		f.goOnWithout(reverted, away, 1)
		f.start(good)
		f.converge("new0", "later")

		if loss := saved.first(t, good); loss.IsCommitted || !slices.Equal(changedNames(loss), []string{"later"}) {
			t.Errorf("the loss is committed: %t, and names %v", loss.IsCommitted, changedNames(loss))
		}
	})
}

func putTwo(f *fleet, good *node) { putMany(f.t, good.Cluster, "lost", 2) }

func TestNothingIsGivenUpUntilItIsSaved(t *testing.T) {
	tier.Require(t, tier.CI)
	virtual(t, func(t *testing.T) {
		var saved losses
		f, good, reverted, away := revertedFleet(t, putTwo, saved.option)
		f.goOnWithout(reverted, away, 1)

		saved.isFull.Store(true)
		f.start(good)
		<-time.After(30 * time.Second)
		if good.Err() != nil || !good.State().Templates.Has("lost0") || good.Confirmed() {
			t.Fatalf("the node has gone on without saving: %v", good.Err())
		}

		saved.isFull.Store(false)
		f.converge("new0", "lost0")
		saved.first(t, good)
	})
}

func TestLeaderThatCannotCompare(t *testing.T) {
	tier.Require(t, tier.CI)
	for name, c := range map[string]struct {
		elections, lost, kept int
		opts                  []option
	}{
		"it replaces entries":           {0, 3, 1, nil},
		"it sends a snapshot":           {0, 3, 60, []option{shortLog}},
		"it has used the same term":     {1, 3, 10, nil},
		"the fork is inside a snapshot": {0, 60, 100, []option{shortLog, func(c *cluster.Config) { c.Timing.TrailingLogs = 1000 }}},
	} {
		runVirtual(t, name, func(t *testing.T) {
			var saved losses
			f, good, reverted, away := revertedFleet(t, func(f *fleet, good *node) {
				f.changeLeaders(c.elections)
				mustPropose(t, good.Cluster, fsm.DeleteToken{Token: "ci"})
				putMany(t, good.Cluster, "lost", c.lost)
				<-time.After(time.Second)
			}, append(c.opts, saved.option)...)

			for _, n := range []*node{reverted, away} {
				n.opened = (*cluster.Cluster).RefuseComparisons
			}
			f.goOnWithout(reverted, away, c.kept)
			<-time.After(time.Second)
			f.start(good)
			f.converge("new0", "lost0")

			loss := saved.first(t, good)
			if names := append(changedNames(loss), loss.RevivedTokens()...); !slices.Contains(names, "ci") {
				t.Errorf("the loss names %v", names)
			}
		})
	}
}

func TestOrdinaryFaultsLoseNothing(t *testing.T) {
	// strand leaves a write in the leader's log alone.
	strand := func(f *fleet) (leader *node, others []*node) {
		leader, others = f.leader(), f.followers()
		for _, n := range others {
			f.kill(n)
		}
		ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
		defer cancel()
		if _, err := leader.Propose(ctx, put("stranded")); err == nil {
			f.t.Fatal("a write was committed without a quorum")
		}
		return leader, others
	}

	for name, fault := range map[string]func(*fleet){
		"a power cut": func(f *fleet) {
			strand(f)
			f.killAll()
			f.start(f.nodes...)
		},
		"a voter returns after the log was shortened, and all have restarted": func(f *fleet) {
			late, others := f.nodes[0], f.nodes[1:]
			f.kill(late)
			putMany(f.t, others[0].Cluster, "more", 60)
			<-time.After(time.Second)
			f.killAll()
			f.goOnWithout(others[0], others[1], 1)
			f.start(late)
		},
	} {
		runVirtual(t, name, func(t *testing.T) {
			var saved losses
			f := running(t, 3, saved.option, shortLog)
			putMany(t, f.leader().Cluster, "old", 30)
			f.allSee("old29")

			fault(f)
			mustPut(t, f.nodes[0].Cluster, "after")
			f.allSee("after")
			saved.none(t, f.nodes...)
		})
	}
}

// The late voter wins a failover, and Raft takes its entries for those of the other history, which has used the same term.
func TestCurrentNodeComparesItselfWithARestartedLeader(t *testing.T) {
	tier.Require(t, tier.CI)
	virtual(t, func(t *testing.T) {
		var saved losses
		f, good, reverted, away := revertedFleet(t, func(f *fleet, good *node) {
			f.changeLeaders(1)
			putMany(t, good.Cluster, "lost", 30)
		}, saved.option)
		f.goOnWithout(reverted, away, 3)
		mustPropose(t, away.Cluster, fsm.RegisterNode{Node: fsm.Node{Name: good.name, Incarnation: good.cfg.Incarnation}})
		<-time.After(time.Second)

		leader, follower := f.leader(), f.followers()[0]
		if follower.State().Term() > good.State().Term() {
			t.Skip("a split vote has given the other history the newer log")
		}
		f.kill(leader)
		f.start(good)
		f.until("the follower has saved its writes", func() bool { return len(saved.of(follower)) > 0 })

		f.start(leader)
		f.converge("lost29", "new0")
		saved.none(t, good)
	})
}

// Releases up to 0.7.0 appended a leader's entries to a state with lost changes. Its last entry then proves nothing.
func TestKeptForkIsCompared(t *testing.T) {
	tier.Require(t, tier.CI)
	virtual(t, func(t *testing.T) {
		f, good, reverted, away := revertedFleet(t, func(f *fleet, good *node) {
			f.changeLeaders(1)
			putMany(t, good.Cluster, "lost", 60)
		})
		f.goOnWithout(reverted, away, 3)
		<-time.After(time.Second)
		if away.State().Term() != good.State().Term() {
			t.Skip("a split vote has given the histories different terms")
		}
		must(t, away.KeepFork())
		f.killAll()

		good.opened = (*cluster.Cluster).RefuseComparisons
		f.start(good, away)
		<-time.After(6 * time.Second) // until the comparison is given up
		mustPut(t, good.Cluster, "after")
		sees(t, away, "new0", "after")
		f.killAll()

		good.opened = nil
		f.start(good, away)
		f.restarts(away)
		f.start(reverted)
		f.converge("after", "new0")
	})
}

// A batch that is sent again gets a new time, which the state does not take.
func TestRepeatedBatchIsNoFork(t *testing.T) {
	first := fsm.Entry{Time: time.Unix(1000, 0), Batch: fsm.BatchID{Node: "n1", Boot: 1, Seq: 1}}
	again := first
	again.Time = first.Time.Add(time.Second)

	byState, byLog := cluster.DeniesOwnHistory(t, first, again)
	if byState || byLog {
		t.Errorf("a leader denies its own history to a node with its state: %t, with its log: %t", byState, byLog)
	}
}

func TestFailedComparisonsCountPerLeader(t *testing.T) {
	virtual(t, func(t *testing.T) {
		givesUp := cluster.NewGivesUp()
		givesUp("n1")
		<-time.After(time.Minute)

		if givesUp("n2") {
			t.Error("the node follows the next leader after one failed call")
		}
		<-time.After(time.Minute)
		if !givesUp("n2") {
			t.Error("the node never follows a leader that it cannot call")
		}
	})
}

// Two losers of a fork must not depose the winner because their first dial has failed.
func TestComparingNodeCampaignsOnlyIfOrderedAndUndialled(t *testing.T) {
	cluster.WithFake(t, func(t *testing.T, f *cluster.Fake) {
		c := f.NewComparison()
		c.Hear("n2", 5)
		c.Fail(context.DeadlineExceeded)
		c.Hear("n2", 5)
		if !c.Yields(true) {
			t.Error("the node campaigns although the leader may only be slow")
		}

		c.Fail(peer.ErrNotSent)
		c.Hear("n2", 5)
		if !c.Yields(false) {
			t.Error("the node campaigns without an order")
		}
		if c.Yields(true) {
			t.Error("the node ignores the order of a leader that it cannot dial")
		}
	})
}

func TestInterruptedComparisonClearsNoLeader(t *testing.T) {
	cluster.WithFake(t, func(t *testing.T, f *cluster.Fake) {
		c := f.NewComparison()
		c.Hear("n2", 5)
		c.Fail(peer.ErrNotSent)
		c.Hear("n2", 5)
		<-time.After(6 * time.Second) // one more failure would end the attempts

		c.Hear("n3", 4)
		if !c.Yields(false) {
			t.Fatal("an earlier leader has ended the comparison")
		}

		c.Hear("n3", 6)
		if c.Yields(false) {
			t.Error("a later leader has not ended the comparison")
		}
		if c.Follows("n2", 5) || c.Follows("n3", 6) {
			t.Error("the node follows without a comparison")
		}
	})
}
