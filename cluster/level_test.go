package cluster_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// reachLevel waits until every node is at a feature level, and checks that the leader leaves it there.
func (f *fleet) reachLevel(want int) {
	f.t.Helper()
	leader := f.settled()
	for _, n := range f.nodes {
		f.until("the level at "+n.name, func() bool { return n.RecordedLevel() >= want && leader.Knows(n.name, n.cfg.Incarnation) })
	}

	leader.RaiseLevel(within(f.t))
	if level := leader.State().Level(); level != want {
		f.t.Fatalf("the level is %d, want %d", level, want)
	}
}

func TestOneMemberHoldsTheLevel(t *testing.T) { virtual(t, testOneMemberHoldsTheLevel) }

func testOneMemberHoldsTheLevel(t *testing.T) {
	f := newFleet(t, 3)
	holder := f.nodes[2]
	holder.cfg.HoldFeatureLevel = fsm.OldestLevel
	f.start(f.nodes...)

	// A new cluster begins at level 1, and a command of the held level waits for it.
	if _, err := holder.Propose(within(t), fsm.AbortReshard{Keyspace: "missing"}); fsm.KindOf(err) != fsm.NotFound {
		t.Errorf("a command of the held level: %v", err)
	}
	f.reachLevel(fsm.OldestLevel)
	for _, m := range f.leader().Status().Members {
		if holds := m.HeldFeatureLevel == fsm.OldestLevel; holds != (m.Name == holder.name) {
			t.Errorf("%s holds level %d", m.Name, m.HeldFeatureLevel)
		}
	}

	f.kill(holder)
	holder.cfg.HoldFeatureLevel = 0
	f.start(holder)
	f.reachLevel(fsm.NewestLevel)
}

func TestRefusalNamesTheHolder(t *testing.T) {
	f := newFleet(t, 2)
	f.nodes[0].cfg.HoldFeatureLevel = fsm.OldestLevel
	f.start(f.nodes...)
	f.settled()

	newer := fsm.RecordConditions{Node: "n2", Conditions: []fsm.NodeCondition{{Type: fsm.ConditionPeerPortBlocked}}}
	_, err := f.nodes[0].Propose(within(t), newer)
	refusal, isRefused := errors.AsType[*fsm.Error](err)
	if !isRefused || !strings.Contains(refusal.Hint, "restart n1 without --hold-feature-level") {
		t.Errorf("got %#v", err)
	}
}

// The removal of the last holder would finish the upgrade, so only a user may do it.
func TestDeadHolderStaysAMember(t *testing.T) { virtual(t, testDeadHolderStaysAMember) }

func testDeadHolderStaysAMember(t *testing.T) {
	hold := func(c *cluster.Config) { c.HoldFeatureLevel = fsm.OldestLevel }
	nonVoter := func(c *cluster.Config) { c.NonVoter = true }
	f := newFleet(t, 1, hasty, hold)
	f.start(f.nodes...)
	holder, witness := f.add(1, hasty, nonVoter, hold), f.add(1, hasty, nonVoter)
	f.start(holder, witness)
	members := func() []cluster.Member { return f.nodes[0].Status().Members }
	isMember := func(n *node) bool {
		return slices.ContainsFunc(members(), func(m cluster.Member) bool { return m.Name == n.name })
	}
	f.until("three members", func() bool { return len(members()) == 3 })

	// The leader removes nodes in the order of their names.
	f.stop(holder)
	f.stop(witness)
	f.until("the removal of the witness", func() bool { return !isMember(witness) })
	if !isMember(holder) {
		t.Error("the holder was removed")
	}
}

func TestLateHoldLowersNothingAndKeepsNobodyOut(t *testing.T) {
	virtual(t, testLateHoldLowersNothingAndKeepsNobodyOut)
}

func testLateHoldLowersNothingAndKeepsNobodyOut(t *testing.T) {
	f := running(t, 1)
	f.reachLevel(fsm.NewestLevel)

	late := f.add(1)
	late.cfg.HoldFeatureLevel = fsm.OldestLevel
	f.start(late)
	f.until("the level at the new node", func() bool { return late.State().Level() == fsm.NewestLevel })
}

func TestHeldClusterRefusesANewerSnapshot(t *testing.T) {
	virtual(t, testHeldClusterRefusesANewerSnapshot)
}

func testHeldClusterRefusesANewerSnapshot(t *testing.T) {
	f := newFleet(t, 1)
	f.nodes[0].cfg.HoldFeatureLevel = fsm.OldestLevel
	f.start(f.nodes...)
	f.reachLevel(fsm.OldestLevel)

	newer := fsmtest.New()
	newer.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	_, err := f.nodes[0].RestoreState(within(t), newer.State(), "", func(c fsm.CommitRestore) fsm.Command { return c })
	if fsm.KindOf(err) != fsm.Unavailable {
		t.Errorf("the restore: %v", err)
	}
}

// A level above that of 97b98e1 changes the directory's format, by which that release refuses it.
func TestLevelInTheIdentityFile(t *testing.T) {
	for level, want := range map[int]int{fsm.LevelFirst: 1, fsm.LevelCanaries: 1, fsm.LevelCanaries + 1: 2} {
		if got := cluster.DirFormatAt(level); got != want {
			t.Errorf("level %d has format %d, want %d", level, got, want)
		}
	}

	f := newFleet(t, 1)
	f.start(f.nodes...)
	f.eventually("the identity file has the newest level", func() error {
		if level := f.nodes[0].RecordedLevel(); level != fsm.NewestLevel {
			return fmt.Errorf("it has level %d", level)
		}
		return nil
	})
}

// Without a recorded term, a recovery would go unnoticed and stale replicas of shards would be trusted.
func TestFirstLeaderIsRecorded(t *testing.T) {
	running(t, 1).awaitRecordedLeader()
}

// awaitRecordedLeader waits for the last entry that a new cluster writes by itself.
func (f *fleet) awaitRecordedLeader() {
	f.t.Helper()
	leader := f.leader()
	f.until("the state names the leader", func() bool {
		info, _ := leader.State().Clusters.Get("cluster")
		return info.Leader == leader.name && info.LeaderTerm != 0
	})
}
