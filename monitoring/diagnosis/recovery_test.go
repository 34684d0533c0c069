package diagnosis_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/phrase"
)

func TestInstancesThatCrashTogether(t *testing.T) {
	c := newCluster(t)
	crash := func(ids ...string) {
		for _, id := range ids {
			c.fail(id, "killed by signal KILL after 10m")
			c.launch("n1")
		}
	}

	crash("web-1", "web-2")
	c.expectQuiet(10 * time.Minute)

	crash("web-3", "web-4", "web-5")
	c.pass(time.Minute)
	contains(t, c.expect("group_degraded web")[0].Message, "all 3 instances of group web failed together: killed by signal KILL")

	c.pass(time.Minute)
	c.expect()
}

func TestWorkersThatExitTogetherHaveNotCrashed(t *testing.T) {
	c := newCluster(t)
	for _, id := range []string{"web-1", "web-2", "web-3"} {
		c.fail(id, "exit status 0 after 1h0m0s")
		c.launch("n1")
	}
	c.expectQuiet(time.Minute)
}

func TestATakenPortIsNamedAfterTheReplacement(t *testing.T) {
	c := newCluster(t)
	taken := fsm.InstanceReport{ID: "web-1", State: fsm.Failed, NodeFault: true, Reason: phrase.PortTaken + " 20001 on node n1"}
	c.Must(fsm.ReportInstances{Node: "n1", NodeIncarnation: 1, Reports: []fsm.InstanceReport{taken}})
	c.launch("n2")
	c.pass(time.Minute)
	contains(t, c.expect("group_degraded web")[0].Message, "port 20001 on node n1")

	c.pass(time.Minute)
	c.expect()
}
