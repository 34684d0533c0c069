package diagnosis_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/internal/text/phrase"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

// expectHint checks how the hint of the problem or warning with a code begins.
func (c *cluster) expectHint(code, want string) {
	c.t.Helper()
	r := c.diagnose()
	for _, p := range append(r.Problems, r.Warnings...) {
		if p.Code == code && strings.HasPrefix(p.Hint, want) {
			return
		}
	}
	c.t.Errorf("no %s with the hint %q in %+v and %+v", code, want, r.Problems, r.Warnings)
}

func (c *cluster) markDown(node string) {
	c.Must(fsm.NodeDown{Node: node, Incarnation: 1, Term: fsmtest.Term})
}

func TestRejoinHintKeepsNameAndZone(t *testing.T) {
	c := newCluster(t)
	c.Node(fsm.Node{Name: "w1", Zone: "a"})
	c.in.Cluster.Foreign = []client.ForeignPeer{{Node: "w1", Address: "192.0.2.3:7701"}}
	contains(t, c.expect("address_taken w1")[0].Hint, "adding --name w1 --zone a")

	c.in.Cluster.Foreign = []client.ForeignPeer{{Address: "192.0.2.2"}}
	c.in.Cluster.Quorum, c.in.Cluster.Members = client.Quorum{Voters: 1, Healthy: 1}, c.in.Cluster.Members[:1]
	contains(t, c.expect("foreign_node n1")[0].Hint, "adding --name n1")
}

func TestDownNodeWhoseAddressIsTaken(t *testing.T) {
	for address, want := range map[string]string{"192.0.2.1:7780": "node host1 now has its address", "127.0.0.1:7780": "restart it", "": "restart it"} {
		c := newCluster(t)
		c.Node(fsm.Node{Name: "w1", Traffic: address})
		c.markDown("w1")
		c.expectHint("node_down", "restart it")

		c.Node(fsm.Node{Name: "host1", Traffic: address})
		c.expectHint("node_down", want)
	}
}

func TestTooFewHealthyVotersBlockChanges(t *testing.T) {
	c := newCluster(t)
	c.in.Cluster.Members[2].Problem = "lacks recent entries of the Raft log"
	c.in.Cluster.Quorum = client.Quorum{Voters: 2, Healthy: 1}

	const want = "changes are blocked, or soon will be: they need 2 healthy voters, and there are 1 of 2"
	if got := c.expect("quorum_at_risk")[0].Message; !strings.HasPrefix(got, want) {
		t.Errorf("the message is %q", got)
	}
	c.expectHint("quorum_at_risk", "repair the voters that cannot append to the log (n3)")
}

// Gossip still finds n3 alive, as it does for over 10 s between zones.
func TestLaggingVoterThatIsSilentIsUnreachable(t *testing.T) {
	const long, never = 6 * time.Second, 0
	for name, tt := range map[string]struct {
		problem            string
		unheard, failedAgo time.Duration
		want               []string
	}{
		"it is silent":               {"lags", long, time.Second, []string{"quorum_at_risk", "node_unreachable n3", "group_degraded web"}},
		"it was heard since":         {"lags", 4 * time.Second, long, []string{"quorum_at_risk"}},
		"it responds to Raft":        {"lags", 0, time.Second, []string{"quorum_at_risk"}},
		"its report is on the way":   {"lags", time.Hour, never, []string{"quorum_at_risk"}},
		"it was last asked long ago": {"lags", time.Hour, time.Hour, []string{"quorum_at_risk"}},
		"it has all that is sent":    {"", long, time.Second, nil},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			member := &c.in.Cluster.Members[2]
			member.Problem, member.LastContactMs = tt.problem, tt.unheard.Milliseconds()
			delete(c.in.Reports, "n3")
			if tt.failedAgo != never {
				c.in.FailedAt = map[string]time.Time{"n3": c.in.Now.Add(-tt.failedAgo)}
			}
			if tt.problem != "" {
				c.in.Cluster.Quorum = client.Quorum{Voters: 3, Healthy: 2}
			}

			c.expect(tt.want...)
			if len(tt.want) > 1 {
				c.expectHint("quorum_at_risk", "bring the missing voters back, or add")
			}
		})
	}
}

func TestHintsForAFullDisk(t *testing.T) {
	c := newCluster(t)
	c.setConditions("n3", fsm.ConditionDiskFull)
	c.in.Cluster.Members[2].Problem = "has a full disk"
	c.in.Cluster.Quorum = client.Quorum{Voters: 3, Healthy: 2}
	c.expectHint("quorum_at_risk", "repair the voters that cannot append to the log (n3)")

	c.in.Cluster.Quorum = client.Quorum{Voters: 5, Healthy: 3}
	c.expectHint("quorum_at_risk", "bring the missing voters back, repair")

	c.markDown("n3")
	c.expectHint("quorum_at_risk", "bring the missing voters back, or add")
	c.expectHint("node_down", "its disk was full: free space")
}

func TestLogsAreNoHintForALostNode(t *testing.T) {
	c := newCluster(t)
	c.markDown("n3")
	c.pass(time.Minute)
	c.expectHint("too_few_healthy", "see what it is waiting for")

	c.fail("web-1", "exit status 1")
	c.expectHint("too_few_healthy", "check its logs")
}

func TestNothingIsReplacedWithoutALeader(t *testing.T) {
	c := newCluster(t)
	c.fail("web-1", "exit status 1")
	c.expectHint("group_degraded", "instances are replaced automatically")

	c.in.Cluster.Leader = ""
	c.expectHint("group_degraded", "instances are replaced once there is a leader")
}

func TestFewerReplicasHintNamesTheConsequence(t *testing.T) {
	for minInSync, want := range map[int]string{3: ", after which a write is acknowledged from 2 replicas instead of 3", 2: ""} {
		c := newCluster(t)
		c.addKeyspaceWithout(fsm.Keyspace{Replicas: 4, MinInSync: minInSync}, "n4")
		c.expectHint("too_few_nodes", "add or undrain nodes, or lower the number"+want+": paceline keyspace update carts --replicas 3")
	}
}

func TestFailingRequestsSayWhenTheyEnded(t *testing.T) {
	c := newCluster(t)
	c.send(func(_ string, step int) diagnosis.Sample {
		return onlyIf(step < 5, failing(50, 50, "instance_5xx"), 50)
	})
	c.pass(45 * time.Second)
	contains(t, c.expect("requests_failing web")[0].Message, "(750 of 750 in 25s, until 20s ago)")
}

func TestOwnErrorsOfTurnsLeadNobodyToTheProgramsLogs(t *testing.T) {
	for cause, want := range map[string]string{"storage_full": "storage of its durable keys is full", "no_turn": "turns wait too long", "no_answer": "get no answer"} {
		c := newCluster(t)
		c.send(func(string, int) diagnosis.Sample { return failing(50, 50, cause) })
		c.pass(25 * time.Second)
		finding := c.expect("requests_failing web")[0]

		contains(t, finding.Message, want)
		if strings.Contains(finding.Hint, "logs") {
			t.Errorf("%s has the hint %q", cause, finding.Hint)
		}
	}
}

func TestAFailingGroupIsPointedToANewerVersion(t *testing.T) {
	const newer = "it runs version 1 of template web, but version 2 exists; to use that: paceline group update web --template web; otherwise "

	c := newCluster(t)
	c.Group("twin", nil)
	c.fail("web-1", "killed (out of memory)")
	c.pass(time.Minute)
	c.expectHint("too_few_healthy", "check its logs")

	c.Must(fsm.PutTemplate{Template: fsm.Template{Name: "web", Driver: "process", Command: "/bin/fixed"}})
	c.expectHint("too_few_healthy", newer+"check its logs")
	c.expectHint("out_of_memory", newer+"raise the memory")

	c.Must(fsm.PutGroup{Group: fsm.Group{Name: "twin", Template: "web", Version: 2, MaxSize: 1}})
	c.expectHint("too_few_healthy", newer)

	c.Must(fsm.PutGroup{Group: fsm.Group{Name: "twin", Template: "web", Version: 1, MaxSize: 1}})
	c.expectHint("too_few_healthy", "check its logs")
}

func TestTheHintFitsTheExit(t *testing.T) {
	for reason, want := range map[string]string{
		"exit status 0 after 76ms (" + phrase.LeftProcesses + ")": "keep the program in the foreground",
		"exit status 0 after 76ms":                                "keep a server in the foreground, or use --may-complete",
		"exit status 127 after 2ms":                               "install the command or library that it lacks on node n3",
		lacksInterpreter:                                          "make the command work on node n3",
		"killed by signal KILL after 2s":                          "find out what killed it: see the kernel log of node n3",
		"connection refused on port 1; " + phrase.ListensElsewhere + " 127.0.0.1:1": "make the program listen on $PACELINE_ADDRESS",
		"exit status 1 after 2s": "check its logs",
	} {
		c := newCluster(t)
		c.Must(fsm.SetDesired{Group: "web", To: 4})
		for _, node := range []string{"n1", "n2", "n3"} {
			c.failLaunch(node, reason)
		}
		c.expectHint("crash_loop", want)
		c.expectHint("too_few_healthy", want)
	}
}
