package diagnosis_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

func TestInternalInstancesThatCannotLeaveAPublicAddress(t *testing.T) {
	c := newCluster(t)
	c.in.Explain = func(string) diagnosis.Explanation { return diagnosis.Explanation{Unplaced: 1} }
	stored, _ := c.State().Groups.Get("web")
	g := *stored
	g.Service = &fsm.Service{Internal: &fsm.InternalListener{}}
	c.Must(fsm.PutGroup{Group: g})
	c.expect() // the nodes have not reported

	n1, _ := c.State().Nodes.Get("n1")
	public := *n1
	public.PrivateInstances = new(false)
	c.Must(fsm.RegisterNode{Node: public})
	c.expect("public_address n1", "instances_misplaced web")
}

func TestNodeLabelsThatMatchNoNode(t *testing.T) {
	c := newCluster(t)
	unplaced := 0
	c.in.Explain = func(string) diagnosis.Explanation { return diagnosis.Explanation{Unplaced: unplaced} }
	stored, _ := c.State().Groups.Get("web")
	g := *stored

	g.NodeLabels = map[string]string{"disk": "ssd"}
	c.Must(fsm.PutGroup{Group: g})
	c.expect() // they are being moved

	unplaced = 1
	c.expect("instances_misplaced web")

	g.MinSize, g.Desired = 0, 0 // or the next write would be refused
	c.Must(fsm.PutGroup{Group: g})
	g.EveryNode = true
	c.Must(fsm.PutGroup{Group: g})
	c.expect("no_eligible_node web")
}

func TestConcentratedInstances(t *testing.T) {
	c := newCluster(t)
	c.in.Explain = func(string) diagnosis.Explanation {
		return diagnosis.Explanation{Concentration: "3 of its 5 instances run on node n1"}
	}
	c.expect()

	c.Must(fsm.SetDesired{Group: "web", To: 5})
	c.launch("n1")
	c.launch("n1")
	c.expect() // the other nodes are new

	c.pass(15 * time.Minute)
	contains(t, c.expect("instances_concentrated web")[0].Message, "3 of its 5 instances run on node n1")

	c.in.Explain = func(string) diagnosis.Explanation { return diagnosis.Explanation{} }
	c.expect()
}

func TestANodeThatLeavesItsZone(t *testing.T) {
	const hint = `node w1 has moved from zone z2 to "z-2"; restart it with --zone z2`

	c := newCluster(t)
	c.Node(fsm.Node{Name: "w1", Zone: "z2"})
	c.Must(fsm.PutGroup{Group: fsm.Group{Name: "zoned", Template: "web", Zones: []string{"z2"}, MaxSize: 1, Desired: 1}})
	c.Run("zoned", "zoned-1", "w1", fsmtest.Address, fsm.Healthy)
	c.expect()

	c.Node(fsm.Node{Name: "w1", Zone: "z-2"})
	c.expect("instances_misplaced zoned")
	c.expectHint("instances_misplaced", hint)

	c.Node(fsm.Node{Name: "w2", Zone: "z2"})
	c.expect() // it could be replaced

	c.Node(fsm.Node{Name: "w2", Zone: "z3"})
	c.in.Explain = func(string) diagnosis.Explanation { return diagnosis.Explanation{Unplaced: 1} }
	c.fail("zoned-1", "exit status 1")
	c.pass(time.Minute)
	c.expectHint("no_capacity", hint)
}
