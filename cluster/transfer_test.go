package cluster_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// Clients repeat a transfer that has failed, and the second one is what blocks Raft.
func TestTransferToStoppedNodeChangesNothing(t *testing.T) {
	virtual(t, testTransferToStoppedNodeChangesNothing)
}

func testTransferToStoppedNodeChangesNothing(t *testing.T) {
	f := running(t, 3)
	stopped := f.followers()[0]
	f.kill(stopped)
	leader := f.leader()

	for range 3 {
		mustPut(t, leader.Cluster, "before")
		err := leader.TransferLeadership(within(t), stopped.name)
		if fsm.KindOf(err) != fsm.Unavailable || !strings.Contains(err.Error(), stopped.name+" does not respond") {
			t.Fatalf("got %v", err)
		}
	}
	mustPut(t, leader.Cluster, "after")
	must(t, leader.Err())
}

func TestTransferWithoutTargetSkipsStoppedNode(t *testing.T) {
	virtual(t, testTransferWithoutTargetSkipsStoppedNode)
}

func testTransferWithoutTargetSkipsStoppedNode(t *testing.T) {
	f := running(t, 3)
	f.kill(f.followers()[0]) // its log is as long as any other

	for range 2 {
		f.eventually("the other living node leads", func() error { return f.leader().TransferLeadership(within(t), "") })
	}
	mustPut(t, f.leader().Cluster, "after")
}

// A voter whose disk is stuck still responds, and is only a few entries behind.
func TestTransferAvoidsNodeThatCannotAppend(t *testing.T) {
	virtual(t, testTransferAvoidsNodeThatCannotAppend)
}

func testTransferAvoidsNodeThatCannotAppend(t *testing.T) {
	f := running(t, 3, mayFail)
	stuck := f.followers()[0]
	release := f.stall(stuck)
	defer release()
	mustPut(t, f.leader().Cluster, "missing")

	err := f.leader().TransferLeadership(within(t), stuck.name)
	if fsm.KindOf(err) != fsm.Unavailable || !strings.Contains(err.Error(), stuck.name+" is behind") {
		t.Errorf("got %v", err)
	}
}

func TestLeaderThatRefusesEntriesRestarts(t *testing.T) {
	tier.Require(t, tier.CI)
	t.Parallel()
	f := running(t, 3)
	stopped := f.followers()[0]
	f.kill(stopped)
	leader := f.leader()

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	f.eventually("the leader asks for a restart", func() error {
		leader.TransferUnchecked(stopped.name)
		_, err := leader.Propose(ctx, put("a"))
		if errors.Is(leader.Err(), cluster.ErrRestart) {
			return nil
		}
		return errors.Join(errors.New("it has not"), err)
	})
}

func TestALeaderThatLeavesCausesNoElection(t *testing.T) {
	virtual(t, testALeaderThatLeavesCausesNoElection)
}

func testALeaderThatLeavesCausesNoElection(t *testing.T) {
	f := running(t, 3)
	leader := f.leader()
	must(t, leader.Leave(within(t)))
	leader.up = false

	if len(leader.TransferredTerms()) == 0 {
		t.Error("its term has not ended with a transfer")
	}
}

func TestMembersLearnOfRequestedTransfers(t *testing.T) {
	f := running(t, 3)
	leader := f.leader()
	must(t, leader.TransferLeadership(within(t), leader.name))
	if terms := leader.TransferredTerms(); len(terms) > 0 {
		t.Fatalf("the leader has stayed, but the terms %v have ended", terms)
	}

	f.eventually("every node knows the term that was ended", func() error {
		term := f.leader().Status().Term
		err := f.leader().TransferLeadership(within(t), "")
		for _, n := range f.nodes {
			if err == nil && !slices.Contains(n.TransferredTerms(), term) {
				err = fsm.Errorf(fsm.Unavailable, "node", n.name, "does not know of term %d", term)
			}
		}
		return err
	})
}
