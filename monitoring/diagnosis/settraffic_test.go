package diagnosis_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

// withCheckedSet adds the members db1 and db2, which have not passed their traffic check yet.
func withCheckedSet(t *testing.T) *cluster {
	c := newCluster(t)
	check := &fsm.HealthCheck{Type: fsm.CheckHTTP, Path: "/primary"}
	c.RunMember("db1", "n1", fsmtest.Address, check)
	c.RunMember("db2", "n2", fsmtest.Address, check)
	return c
}

func TestSetServesTwice(t *testing.T) {
	c := withCheckedSet(t)
	c.ReportTraffic("db2", fsm.CheckPassing)
	c.expectQuiet(time.Minute)

	c.ReportTraffic("db1", fsm.CheckPassing)
	c.expect() // the other member may be about to report
	c.pass(2 * diagnosis.Step)
	contains(t, c.expect("set_serves_twice shop-db1")[0].Message, "shop-db2, shop-db1 pass their traffic check")

	c.in.Age = time.Minute
	if !c.diagnose().Unknown("set_serves_twice", "shop-db1") {
		t.Error("an old state is judged")
	}

	c.in.Age = 0
	c.ReportTraffic("db2", fsm.CheckFailing)
	c.expect()
}

func TestSetNotServing(t *testing.T) {
	c := withCheckedSet(t)
	c.expectQuiet(2 * time.Minute) // a new set has to form first
	c.pass(diagnosis.Step)
	contains(t, c.expect("set_not_serving shop-db1")[0].Message, "connections to db are refused")

	c.ReportTraffic("db2", fsm.CheckPassing)
	c.expectQuiet(time.Minute)

	c.ReportTraffic("db2", fsm.CheckFailing)
	c.expectQuiet(25 * time.Second)
	c.pass(diagnosis.Step)
	c.expect("set_not_serving shop-db1")
}

func TestSetFlapping(t *testing.T) {
	for _, member := range []string{"db1", "db2"} { // the primary, and a standby
		c := withCheckedSet(t)
		c.ReportTraffic("db1", fsm.CheckPassing)
		c.expectQuiet(6 * time.Minute)

		for range 4 {
			c.expect()
			c.ReportTraffic(member, fsm.CheckFailing)
			c.ReportTraffic(member, fsm.CheckPassing)
			c.ReportTraffic("db2", fsm.CheckFailing)
			c.pass(diagnosis.Step)
		}
		contains(t, c.expect("set_flapping shop-db1")[0].Message, "at least 4 times within 5 minutes, last in member shop-"+member)

		c.pass(90 * time.Second)
		c.expect()
	}
}

func TestSwitchoversAreNoFlapping(t *testing.T) {
	c := withCheckedSet(t)
	serving, standby := "db1", "db2"
	for range 10 {
		c.ReportTraffic(standby, fsm.CheckFailing)
		c.ReportTraffic(serving, fsm.CheckPassing)
		c.expectQuiet(105 * time.Second)
		serving, standby = standby, serving
	}
}

func TestRestartsAreNoFlapping(t *testing.T) {
	c := withCheckedSet(t)
	id := "db1"
	for k := range 6 {
		c.Drain(id, "")
		c.Report(id, fsm.Stopping, "")
		c.Report(id, fsm.Stopped, "")

		id = fmt.Sprint("db1-", k)
		c.Run("shop-db1", id, "n1", fsmtest.Address, fsm.Healthy)
		c.ReportTraffic(id, fsm.CheckPassing)
		c.expectQuiet(20 * time.Second)
	}
}
