package diagnosis_test

import (
	"errors"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// newMemberCluster adds a set of shop-1 on w1, which serves, and shop-2 on w2.
func newMemberCluster(t *testing.T) *cluster {
	c := newCluster(t)
	for n, traffic := range map[string]fsm.CheckResult{"1": fsm.CheckPassing, "2": fsm.CheckFailing} {
		c.addNode("w" + n)
		c.RunMemberOnVolumes(fsmtest.MemberTemplate("shop-"+n), "w"+n, traffic)
		c.Must(fsm.ConfirmBackup{Volumes: []string{c.State().AttachedVolumes("shop-" + n).LoadID()}, StartedAt: c.in.Now})
	}
	c.expectQuiet(time.Minute)
	return c
}

func TestDrainedMemberAndTheWaitBehindIt(t *testing.T) {
	c := newMemberCluster(t)
	c.Must(fsm.DrainNode{Node: "w2", Drain: true})
	c.StopVolumeUsers("shop-2")
	c.Must(fsm.RestartGroup{Group: "shop-1"})
	c.pass(9 * time.Minute)
	contains(t, c.expect("member_drained shop-2")[0].Hint, "paceline node undrain w2; to run it elsewhere: paceline volume move shop-2/data n1")

	c.pass(2 * time.Minute)
	waiting := c.expect("member_drained shop-2", "set_waiting shop-1")[1]
	contains(t, waiting.Message, "member shop-2 of set db is stopped while node w2 is drained")
	contains(t, waiting.Hint, "paceline instance stop shop-1-1")
}

func TestLostMemberIsReplacedWhileAnotherIsHealthy(t *testing.T) {
	c := newMemberCluster(t)
	c.markDown("w2")
	c.pass(time.Minute)
	c.expectHint("group_waits_for_node", "start node w2; if the machine is gone for good, replace the member: paceline volume abandon shop-2/data")
	c.expectHint("node_down", "restart it, because it holds volume shop-2/data; if the machine is gone for good, replace the member: paceline volume abandon")

	c.Report("shop-1-1", fsm.Failed, "")
	c.expectHint("group_waits_for_node", "start node w2; if the machine is gone for good, use its disk or a copy")
}

func TestAMemberThatHasNotCaughtUpSuppliesNoData(t *testing.T) {
	c := newMemberCluster(t)
	behind := fsm.InstanceReport{ID: "shop-2-1", CatchUp: fsm.CheckFailing}
	c.Must(fsm.ReportInstances{Node: "w2", NodeIncarnation: 1, Reports: []fsm.InstanceReport{behind}})
	c.markDown("w1")
	c.pass(time.Minute)
	c.expectHint("group_waits_for_node", "start node w1; if the machine is gone for good, use its disk or a copy")
}

func TestLostMemberWithoutAFreeNode(t *testing.T) {
	c := newMemberCluster(t)
	for _, name := range []string{"n1", "n2", "n3"} {
		c.Must(fsm.DrainNode{Node: name, Drain: true})
	}
	const advice = "if the machine is gone for good, replace the member: add a node, then paceline volume abandon shop-2/data; " +
		"it starts empty, and the other members of set db supply the data"

	c.markDown("w2")
	c.pass(time.Minute)
	c.expectHint("group_waits_for_node", "start node w2; "+advice)
	c.expectHint("node_down", "restart it, because it holds volume shop-2/data; "+advice)

	refusal, _ := errors.AsType[*fsm.Error](c.State().CheckHoldsNoVolume("w2"))
	contains(t, refusal.Hint, "start that node; "+advice)
}

func TestAbandonedMemberNeedsANode(t *testing.T) {
	c := newMemberCluster(t)
	for _, name := range []string{"w2", "n1", "n2", "n3"} {
		c.markDown(name)
	}

	c.Must(fsm.AbandonVolume{Group: "shop-2", Volume: "data", IfRevision: &c.State().AttachedVolumes("shop-2").Revision})
	c.expectHint("group_degraded", "add a node that can run it")
}

func TestMissingVolumeOfAMember(t *testing.T) {
	c := newMemberCluster(t)
	c.StopVolumeUsers("shop-2")
	c.ReportVolumes("shop-2", "its directory is gone")
	c.pass(time.Minute)
	c.expectHint("volume_missing", "put the directory back; if it is gone for good, replace the member: paceline volume abandon shop-2/data")
}
