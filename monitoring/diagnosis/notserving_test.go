package diagnosis_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

// deployShop gives the routed group shop a new version, with one healthy instance that has not passed its check yet.
func (c *cluster) deployShop(id string, check *fsm.HealthCheck) {
	c.Must(
		fsm.PutTemplate{Template: fsm.Template{Name: "shop", Driver: "process", Command: fsm.SampleCommand, TrafficCheck: check}},
		fsm.PutGroup{Group: fsm.Group{Name: "shop", Template: "shop", MaxSize: 2, Desired: 1, Service: &fsm.Service{Hosts: []string{"shop.example"}}}},
	)
	c.Run("shop", id, "n1", fsmtest.Address, fsm.Healthy)
}

var readyCheck = &fsm.HealthCheck{Type: fsm.CheckHTTP, Path: "/ready"}

func TestAGroupThatHasServedFailsItsTrafficCheck(t *testing.T) {
	c := newCluster(t)
	c.deployShop("shop-1", readyCheck)
	c.ReportTraffic("shop-1", fsm.CheckPassing)
	c.expectQuiet(time.Minute)

	c.ReportTraffic("shop-1", fsm.CheckFailing)
	c.expectQuiet(25 * time.Second)
	c.pass(diagnosis.Step)
	contains(t, c.expect("group_not_serving shop")[0].Message, "the proxies send nothing to its 1 healthy instance")

	c.in.Age = time.Minute
	if !c.diagnose().Unknown("group_not_serving", "shop") {
		t.Error("an old state is judged")
	}
	c.in.Age = 0

	c.Run("shop", "shop-2", "n2", fsmtest.Address, fsm.Healthy)
	c.ReportTraffic("shop-2", fsm.CheckPassing)
	c.expectQuiet(time.Minute) // shop-1 is a standby now
}

func TestAGroupFailsItsFirstTrafficCheck(t *testing.T) {
	c := newCluster(t)
	c.deployShop("shop-1", nil)
	c.deployShop("shop-2", readyCheck)
	c.expectQuiet(time.Minute)

	c.Must(fsm.StopInstances{Instances: []string{"shop-1"}})
	c.pass(30 * time.Second)
	c.expect("group_not_serving shop")
}

func TestRequestsWaitForAGroupThatHasNeverServed(t *testing.T) {
	c := newCluster(t)
	c.deployShop("shop-1", readyCheck)
	c.expectQuiet(5 * time.Minute)

	shopGets := func(f diagnosis.Flow) {
		c.traffic = func(string) diagnosis.Sample { return diagnosis.Sample{Groups: map[string]diagnosis.Flow{"shop": f}} }
	}
	shopGets(diagnosis.Flow{Waiting: 1})
	c.pass(diagnosis.Step)
	c.expect("group_not_serving shop")

	shopGets(diagnosis.Flow{Requests: 5, Errors: 5, Waiting: 10, Causes: map[string]uint64{"no_instance": 5}})
	c.pass(20 * time.Second)
	for _, p := range c.expect("group_not_serving shop", "requests_failing shop", "requests_waiting shop")[1:] {
		contains(t, p.Cause.Code, "group_not_serving")
	}

	c.traffic = nil
	c.pass(time.Minute)
	c.expect()
}

func TestAFormerPrimaryOfASetIsAStandby(t *testing.T) {
	c := withCheckedSet(t)
	db1, _ := c.State().Groups.Get("shop-db1")
	routed := *db1
	routed.Service = &fsm.Service{Hosts: []string{"db1.example"}}
	c.Must(fsm.PutGroup{Group: routed})

	c.ReportTraffic("db1", fsm.CheckPassing)
	c.ReportTraffic("db1", fsm.CheckFailing)
	c.ReportTraffic("db2", fsm.CheckPassing)
	c.expectQuiet(time.Minute)
}
