package diagnosis_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// reportWeb changes group web, and then reports on each of its three instances.
func (c *cluster) reportWeb(change func(*fsm.Group), report fsm.InstanceReport) {
	row, _ := c.State().Groups.Get("web")
	g := *row
	change(&g)
	c.Must(fsm.PutGroup{Group: g})

	for _, i := range c.State().InstancesOf("web") {
		report.ID = i.ID
		c.Must(fsm.ReportInstances{Node: i.Node, NodeIncarnation: 1, Reports: []fsm.InstanceReport{report}})
	}
	c.pass(10 * time.Minute)
}

func TestOnlyACompletedGroupWithAServiceGetsAWarning(t *testing.T) {
	completed := fsm.InstanceReport{State: fsm.Failed, Completed: true}

	c := newCluster(t)
	c.reportWeb(func(g *fsm.Group) { g.MayComplete, g.MinSize, g.MaxSize = true, 3, 3 }, completed)
	contains(t, c.expect("service_completed web")[0].Message, "3 instances exited with status 0")

	c.reportWeb(func(g *fsm.Group) { g.Service = nil }, completed)
	c.expect()
}

func TestAWaivedCheckIsAWarning(t *testing.T) {
	c := newCluster(t)
	keep := func(g *fsm.Group) { g.DockerChecks = &fsm.DockerChecks{} }
	c.reportWeb(keep, fsm.InstanceReport{State: fsm.Running, Health: fsm.Unhealthy})
	c.reportWeb(keep, fsm.InstanceReport{State: fsm.Running, Health: fsm.Healthy, HealthReason: fsm.HealthWaived, Reason: "health check waived: exit status 7"})
	contains(t, c.expect("check_waived web")[0].Message, "exit status 7")

	c.reportWeb(keep, fsm.InstanceReport{State: fsm.Running, Health: fsm.Healthy})
	c.expect()
}
