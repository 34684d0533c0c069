package diagnosis_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

const lacksInterpreter = `command "server.py": needs the interpreter "/opt/py/python3", which this node lacks`

// failLaunch adds an instance of web that fails at once.
func (c *cluster) failLaunch(node, reason string) {
	c.ids++
	id := fmt.Sprint("web-", c.ids)
	c.Must(fsm.LaunchInstances{Group: "web", Term: fsmtest.Term, Launches: []fsm.Launch{{ID: id, Node: node}}})
	c.Report(id, fsm.Starting, "")
	c.fail(id, reason)
	c.pass(diagnosis.Step)
}

func TestNodeThatCannotRunAProgram(t *testing.T) {
	for name, repair := range map[string]func(*cluster){
		"until it restarts":        func(c *cluster) { c.Node(fsm.Node{Name: "n4", Traffic: "n4:7780"}) },
		"until a retry":            func(c *cluster) { c.Must(fsm.RetryGroup{Group: "web"}) },
		"until an instance serves": func(c *cluster) { c.launch("n4") },
		"for an hour":              func(c *cluster) { c.pass(time.Hour) },
	} {
		for _, reason := range []string{lacksInterpreter, "exit status 127 after 3ms"} {
			t.Run(name, func(t *testing.T) {
				c := newCluster(t)
				c.addNode("n4")
				c.Must(fsm.SetDesired{Group: "web", To: 4})
				for range 4 {
					c.failLaunch("n4", reason)
				}

				found := c.expect("too_few_healthy web", "node_cannot_run web")
				contains(t, found[0].Cause.Code, "node_cannot_run")
				contains(t, found[0].Hint, "on node n4")
				contains(t, found[1].Message, "node n4 cannot run group web: "+reason)

				c.launch("n1")
				c.pass(5 * time.Minute)
				c.expect("node_cannot_run web")

				repair(c)
				c.expect()
			})
		}
	}
}

func TestTheRepairOfANodeLeavesNoCrashLoop(t *testing.T) {
	c := newCluster(t)
	c.Must(fsm.SetDesired{Group: "web", To: 4})
	for range 4 {
		c.failLaunch("n3", lacksInterpreter)
	}

	c.launch("n3")
	c.expect()
}

func TestAProgramThatAllNodesLackedAccusesNone(t *testing.T) {
	c := newCluster(t)
	c.Must(fsm.SetDesired{Group: "web", To: 4})
	for _, node := range []string{"n1", "n2", "n3"} {
		c.failLaunch(node, lacksInterpreter)
	}
	c.expect("too_few_healthy web", "crash_loop web")

	c.launch("n1")
	c.pass(2 * time.Minute)
	c.expect()
}
