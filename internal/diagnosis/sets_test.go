package diagnosis_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/fsmtest"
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

	c.Report("shop-1-1", fsm.Failed, "")
	c.expectHint("group_waits_for_node", "start node w2; if the machine is gone for good, use its disk or a copy")
}

func TestMissingVolumeOfAMember(t *testing.T) {
	c := newMemberCluster(t)
	c.StopVolumeUsers("shop-2")
	c.ReportVolumes("shop-2", "its directory is gone")
	c.pass(time.Minute)
	c.expectHint("volume_missing", "replace the member: paceline volume abandon shop-2/data")
}
