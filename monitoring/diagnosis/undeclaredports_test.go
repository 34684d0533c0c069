package diagnosis_test

import (
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

func TestUnlistedPortsAreNamed(t *testing.T) {
	c := newCluster(t)
	c.RunListening(fsm.Group{Name: "shop-api", Project: "shop", AllPorts: true, Desired: 1}, "api", "n1", 9000)
	c.expect()

	c.ReportListening("api", &fsm.Listening{Problem: "the node cannot read /proc"})
	found := c.expect("ports_unlisted shop-api")[0]
	contains(t, found.Message, "on node n1 may be closed: the node cannot read /proc")
	contains(t, found.Hint, "expose")
}

func TestWithheldPortsAreNamed(t *testing.T) {
	c := newCluster(t)
	internal := &fsm.Service{Internal: &fsm.InternalListener{}}
	c.RunListening(fsm.Group{Name: "shop-api", Project: "shop", AllPorts: true, Desired: 1, Service: internal}, "api", "n1", 9000)
	c.AddContainers(fsm.Group{Name: "mail", Desired: 1}, "shop-api")
	c.Run("mail", "mail", "n2", fsmtest.Address, fsm.Healthy)
	c.expect() // the project has no client on that node

	c.RunListening(fsm.Group{Name: "shop-web", Project: "shop", Desired: 1}, "client", "n2")
	found := c.expect("ports_withheld shop-api")[0]
	contains(t, found.Message, "closed on node n2: group mail links it")
	contains(t, found.Hint, "expose")

	declared := fsm.InstanceReport{ID: "api", Address: fsmtest.Address, Ports: &fsm.PublishedPorts{{Container: 9000, Node: 20001}}}
	c.Must(fsm.ReportInstances{Node: "n1", NodeIncarnation: 1, Reports: []fsm.InstanceReport{declared}})
	c.expect()
}
