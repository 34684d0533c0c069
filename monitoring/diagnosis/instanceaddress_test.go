package diagnosis_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

func TestNodeBehindNAT(t *testing.T) {
	const reason = "the node's machine does not have the address 203.0.113.254"

	for name, repair := range map[string]func(*cluster){
		"until it restarts":        func(c *cluster) { c.Node(fsm.Node{Name: "n3", Traffic: "n3:7780"}) },
		"until an instance starts": func(c *cluster) { c.launch("n3") },
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			c.Must(fsm.SetDesired{Group: "web", To: 5}, fsm.LaunchInstances{Group: "web", Term: fsmtest.Term, Launches: []fsm.Launch{{ID: "new", Node: "n3"}}})
			c.Must(fsm.ReportInstances{Node: "n3", NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: "new", State: fsm.Failed, NodeFault: true, Reason: reason}}})
			c.Must(fsm.SetDesired{Group: "web", To: 3})
			c.pass(time.Minute)
			contains(t, c.expect("instance_address_missing n3")[0].Message, reason)

			repair(c)
			c.expect()
		})
	}
}
