package diagnosis_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

// Each replacement is healthy, and even stable, before the next kill.
func TestOutOfMemoryLoop(t *testing.T) {
	for _, reason := range []string{"killed by signal KILL after 35s (exceeded its memory limit)", "exit status 137 after 35s (out of memory)"} {
		c := newCluster(t)
		id, want := "web-1", "out_of_memory web"

		for range 6 {
			c.fail(id, reason)
			id = c.launch("n1")
			for range 7 {
				c.pass(diagnosis.Step)
				c.expect(want)
			}
			want = "out_of_memory_loop web"
		}

		c.pass(time.Minute)
		c.expect()
	}
}

func TestCrashLoop(t *testing.T) {
	const reason = "exit status 1 after 10s\x1b[2J; last output: password (out of memory)"
	c := newCluster(t)

	for _, id := range []string{"web-1", "web-2", "web-3"} { // together, they are one failure
		c.fail(id, reason)
		c.launch("n1")
	}
	c.pass(10 * time.Second)
	c.expect("group_degraded web")

	c.fail("web-4", reason)
	c.launch("n1")
	c.expectQuiet(10 * time.Second)

	c.fail("web-7", reason)
	for _, p := range c.expect("too_few_healthy web", "crash_loop web") {
		if !strings.HasSuffix(p.Message, "exit status 1 after 10s [2J") {
			t.Errorf("message %q", p.Message)
		}
	}

	c.launch("n1")
	c.BeginRollout("web")
	c.expect() // the failures were those of another version
}

func TestUnhealthyReplacementsAreACrashLoop(t *testing.T) {
	for health, want := range map[fsm.Health][]string{fsm.Healthy: nil, fsm.Unhealthy: {"crash_loop web"}} {
		c := newCluster(t)
		id := "web-1"
		report := func(r fsm.InstanceReport) {
			c.Must(fsm.ReportInstances{Node: "n1", NodeIncarnation: 1, Reports: []fsm.InstanceReport{r}})
		}

		for range 3 {
			c.expectQuiet(time.Minute)
			report(fsm.InstanceReport{ID: id, State: fsm.Running, Health: health, Reason: "the check timed out"})
			c.Must(fsm.StopInstances{Instances: []string{id}, Cause: "replaced", Term: fsmtest.Term})
			report(fsm.InstanceReport{ID: id, State: fsm.Stopping})
			report(fsm.InstanceReport{ID: id, State: fsm.Stopped})
			id = c.launch("n1")
		}

		c.pass(time.Minute)
		for _, p := range c.expect(want...) {
			contains(t, p.Message, "3 instances failed in the last 5 minutes: stopped as unhealthy: the check timed out")
		}

		c.pass(time.Minute)
		c.expect()
	}
}

func TestRebootsAreNoCrashLoop(t *testing.T) {
	c := newCluster(t)
	for _, number := range []string{"1", "2", "3"} {
		gone := fsm.InstanceReport{ID: "web-" + number, State: fsm.Failed, NodeFault: true, Reason: "the process was gone when the node restarted"}
		c.Must(fsm.ReportInstances{Node: "n" + number, NodeIncarnation: 1, Reports: []fsm.InstanceReport{gone}})
		c.launch("n" + number)
		c.expectQuiet(time.Minute)
	}
}

func TestNoCapacityWhileTheSizeRises(t *testing.T) {
	for unplaced, want := range [][]string{nil, {"no_capacity web"}} {
		c := newCluster(t)
		c.in.Explain = func(string) diagnosis.Explanation { return diagnosis.Explanation{Sentence: "full", Unplaced: unplaced} }

		for size := 4; size < 8; size++ {
			c.Must(fsm.SetDesired{Group: "web", To: size})
			c.pass(diagnosis.Step)
		}
		c.expect(want...)

		c.Must(fsm.SetDesired{Group: "web", To: 3})
		c.expect()
	}
}

func TestStoppingFirstIsNoShortage(t *testing.T) {
	c := newCluster(t)
	c.Drain("web-1", "")
	c.expectQuiet(diagnosis.Step)

	c.pass(time.Minute)
	c.expect("too_few_healthy web")
}

func TestUnhealthyInstanceIsAWarningFirst(t *testing.T) {
	c := newCluster(t)
	c.Report("web-1", fsm.Running, fsm.Unhealthy)
	contains(t, c.expect("group_degraded web")[0].Message, "2 of 3 instances healthy: 1 unhealthy")

	c.pass(time.Minute)
	c.expect("too_few_healthy web")
}

func TestInstanceUser(t *testing.T) {
	c := newCluster(t)
	c.in.Reports["n2"] = diagnosis.Report{At: c.in.Now, Users: map[string]diagnosis.UserChange{"web-2": {Current: 0, Next: 65534}}}
	contains(t, c.expect("instance_user_differs web")[0].Message, "1 instance running as uid 0, but its next launch will run as uid 65534")

	c.launch("n2")
	c.Drain("web-2", "")
	c.expect()
}

func TestRetainedInstanceWaitsForNoNode(t *testing.T) {
	c := newCluster(t)
	c.Node(fsm.Node{Name: "w1", Drivers: []string{"process"}})
	c.Must(fsm.PutGroup{Group: fsm.Group{Name: "edge", Template: "web", MaxSize: 1, Desired: 1}})
	c.Run("edge", "edge-1", "w1", "127.0.0.1:1", fsm.Healthy)
	c.Must(fsm.NodeDown{Node: "w1", Incarnation: 1, Responding: &[]string{"edge-1"}, Term: 1})
	c.pass(time.Minute)

	contains(t, c.expect("node_down w1", "group_degraded edge")[1].Message, "1 instance on unreachable nodes")
}

func TestInstancesThatAStartingNodeCannotReach(t *testing.T) {
	c := newCluster(t)
	c.in.Unreached = map[string]bool{"web-1": true, "web-3": true}
	contains(t, c.expect("too_few_healthy web")[0].Message, "1 of 3 instances healthy: node n1 cannot reach 2 that ran before it started")

	c.pass(time.Minute)
	c.in.Unreached = nil
	c.expect()
}

func TestANewGroupMayWaitForItsTurn(t *testing.T) {
	for state, patience := range map[fsm.RolloutState]time.Duration{"": 2 * time.Minute, fsm.RolloutFailed: 10 * time.Second} {
		c := newCluster(t)
		c.Must(fsm.PutTemplate{Template: fsm.Template{Name: "migrate", Driver: "process", Command: "/bin/app", RunFirst: &fsm.RunSpec{OwnCommand: true}}})
		c.Must(fsm.PutGroup{Group: fsm.Group{Name: "migrate", Template: "migrate"}})
		after := []fsm.Dependency{{Group: "migrate", Until: fsm.UntilCompleted}}
		c.Must(fsm.PutGroup{Group: fsm.Group{Name: "worker", Template: "web", MaxSize: 1, Desired: 1, StartAfter: after}})
		if state != "" {
			c.Must(fsm.AdvanceRollout{Group: "migrate", Revision: fsm.AnyRevision, Term: fsmtest.Term, State: state})
		}

		c.expectQuiet(patience - diagnosis.Step)
		c.pass(diagnosis.Step)
		c.expect("too_few_healthy worker")
	}
}

func TestArtifactWithOneCopy(t *testing.T) {
	c := newCluster(t)
	digest := fsm.DigestPrefix + strings.Repeat("a", 64)
	c.Must(fsm.PutArtifact{Sent: true, Artifact: fsm.Artifact{Digest: digest, Nodes: []string{"n1"}}},
		fsm.PutTemplate{Template: fsm.Template{Name: "api", Driver: "process", Artifact: digest, Command: "/bin/sh"}},
		fsm.PutGroup{Group: fsm.Group{Name: "api", Template: "api", MaxSize: 1}})
	contains(t, c.expect("artifact_at_risk api")[0].Message, "only node n1 has")

	c.Must(fsm.ReportArtifacts{Node: "n2", Has: []string{digest}})
	c.expect()
}
