package cluster_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/fsm"
)

// TestFeatureLevel: a member that does not say its level, as those of the first
// release, holds the cluster's level back until it runs a newer version.
func TestFeatureLevel(t *testing.T) {
	f := newFleet(t, 3)
	old := f.nodes[2]
	old.opened = (*cluster.Cluster).HideLevel
	f.start(f.nodes...)
	leader := f.settled()
	f.eventually("the leader has heard of all members", func() error {
		for _, n := range f.nodes {
			if !leader.Knows(n.name, n.cfg.Incarnation) {
				return fmt.Errorf("not of %s", n.name)
			}
		}
		return nil
	})
	leader.RaiseLevel(within(t))
	if level := leader.State().Level(); level != fsm.LevelFirst {
		t.Fatalf("with a member that does not say its level, the cluster's is %d", level)
	}
	for _, n := range f.nodes {
		_, err := n.Propose(within(t), fsm.RetryGroup{Group: "web"})
		if fsm.KindOf(err) != fsm.Unavailable || !strings.Contains(err.Error(), "RetryGroup needs level 2") {
			t.Errorf("a command that a member does not know, at %s: %v", n.name, err)
		}
	}
	f.kill(old)
	old.opened = nil
	f.start(old)
	f.eventually("every node has the newest level", func() error {
		for _, n := range f.nodes {
			if level := n.State().Level(); level != fsm.NewestLevel {
				return fmt.Errorf("%s has level %d", n.name, level)
			}
		}
		return nil
	})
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
