package diagnosis_test

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

func TestDocsListEveryCode(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/monitoring.md")
	if err != nil {
		t.Fatal(err)
	}

	var documented []string
	for _, m := range regexp.MustCompile("(?m)^\\| `(\\w+)` \\| (problem|warning) \\|").FindAllStringSubmatch(string(page), -1) {
		documented = append(documented, m[1]+" "+m[2])
	}

	codes := map[string]bool{}
	for _, r := range diagnosis.Rules() {
		if codes[r.Code] {
			t.Errorf("two rules have the code %s", r.Code)
		}
		codes[r.Code] = true

		at := slices.Index(documented, r.Code+" "+r.Severity)
		if at < 0 {
			t.Errorf("docs/reference/monitoring.md lacks the row | `%s` | %s | … |", r.Code, r.Severity)
			continue
		}
		documented = slices.Delete(documented, at, at+1)
	}

	if len(documented) > 0 {
		t.Errorf("docs/reference/monitoring.md has rows without a rule: %q", documented)
	}
}

func TestEveryConditionIsNamed(t *testing.T) {
	isWarning := map[fsm.ConditionType]bool{
		fsm.ConditionMemoryLow: true, fsm.ConditionDiskLow: true, fsm.ConditionStoreSetAside: true,
		fsm.ConditionReplicaRepaired: true, fsm.ConditionReplicaUnchecked: true, fsm.ConditionReplicaSetAside: true,
	}
	for _, kind := range []fsm.ConditionType{
		fsm.ConditionDiskLow, fsm.ConditionDiskFull, fsm.ConditionDiskStalled, fsm.ConditionLogNotApplied,
		fsm.ConditionStoreClosed, fsm.ConditionStoreDamaged, fsm.ConditionStoreFull, fsm.ConditionStoreSetAside, fsm.ConditionDriverDown, fsm.ConditionPortNotOpen,
		fsm.ConditionMemoryLow, fsm.ConditionMemoryFull,
		fsm.ConditionReplicaRepaired, fsm.ConditionReplicaWaiting, fsm.ConditionReplicaUnchecked, fsm.ConditionReplicaSetAside, fsm.ConditionReplicaDiffers,
	} {
		c := newCluster(t)
		start := c.in.Now
		c.setConditions("n2", kind)
		c.pass(time.Minute)

		p := c.expect(string(kind) + " n2")[0]
		if !p.Since.Equal(start) || (p.Severity == client.SeverityWarning) != isWarning[kind] {
			t.Errorf("%+v", p)
		}
		contains(t, p.Hint, "n2")

		c.setConditions("n2")
		c.expect()
	}
}

// With too many full disks, nothing reaches the log.
func TestConditionsOutsideTheState(t *testing.T) {
	c := newCluster(t)
	full := []fsm.NodeCondition{{Type: fsm.ConditionDiskFull, Message: "0 MiB left"}}
	c.in.Conditions, c.in.Cluster.Problem = full, "the disk is full: 0 MiB left"
	c.in.Reports["n2"] = diagnosis.Report{At: c.in.Now, Conditions: full}

	found := c.expect("disk_full n1", "disk_full n2")
	if found[0].Kind != client.ProblemState || found[1].Kind != client.ProblemNode {
		t.Errorf("kinds: %+v", found)
	}

	c.in.Now = c.in.Now.Add(time.Minute)
	c.expect("disk_full n1") // the report of n2 is too old
}

func TestSubjectsShareOneFinding(t *testing.T) {
	c := newCluster(t)
	c.in.Conditions = []fsm.NodeCondition{{Type: fsm.ConditionDriverDown, Subject: "docker"}, {Type: fsm.ConditionDriverDown, Subject: "webhook"}}
	contains(t, c.expect("driver_down n1")[0].Message, "driver docker is down; driver webhook is down")
}

func TestOnlyTheMinorityDoubtsItself(t *testing.T) {
	const caveat = "node n1 may be the one that is cut off"
	c := newCluster(t)

	c.in.Cluster.Members[2].Status = "dead"
	c.in.Cluster.Quorum = client.Quorum{Voters: 3, Healthy: 2}
	for _, p := range c.expect("quorum_at_risk", "node_unreachable n3", "group_degraded web") {
		if strings.Contains(p.Hint, caveat) {
			t.Errorf("the majority says %q", p.Hint)
		}
	}

	c.in.Cluster.Members[1].Status = "dead"
	c.in.Cluster.Leader, c.in.Cluster.Quorum = "", client.Quorum{Voters: 3, Healthy: 1, CanLose: -1}
	for _, p := range c.expect("no_leader", "node_unreachable n2", "node_unreachable n3", "group_degraded web")[:3] {
		contains(t, p.Hint, caveat)
	}
}

func TestTwoMachines(t *testing.T) {
	c := newCluster(t)

	c.in.Cluster.Quorum = client.Quorum{Voters: 1, Healthy: 1}
	contains(t, c.expect("single_voter")[0].Message, "n1 is the only voter")

	c.in.Cluster.Quorum = client.Quorum{Voters: 2, Healthy: 2}
	contains(t, c.expect("quorum_at_risk")[0].Hint, "add a node")

	c.in.Cluster.Quorum, c.in.Cluster.Members = client.Quorum{Voters: 1, Healthy: 1}, c.in.Cluster.Members[:1]
	c.expect()
}

// After a recovery, the lost nodes are ready in the state for a while.
func TestNodeThatRaftDoesNotKnow(t *testing.T) {
	c := newCluster(t)
	c.in.Cluster.Members = c.in.Cluster.Members[:2]
	c.expectQuiet(diagnosis.Step)

	c.pass(diagnosis.Step)
	c.expect("node_not_member n3")
}

func TestFrequentElections(t *testing.T) {
	c := newCluster(t)
	for range 3 {
		c.in.Cluster.Term++
		c.expectQuiet(time.Minute)
	}

	c.in.Cluster.Term++
	c.pass(diagnosis.Step)
	c.expect("frequent_elections")

	c.pass(2 * time.Minute)
	c.expect()
}

func TestTransfersAreNoElections(t *testing.T) {
	c := newCluster(t)
	for range 5 {
		c.in.TransferredTerms = append(c.in.TransferredTerms, c.in.Cluster.Term)
		c.in.Cluster.Term++
		c.expectQuiet(10 * time.Second)
	}

	for range 4 {
		c.in.Cluster.Term++
		c.pass(diagnosis.Step)
	}
	contains(t, c.expect("frequent_elections")[0].Message, "4 unplanned")
}

func TestVotersWithoutLogs(t *testing.T) {
	c := newCluster(t)
	c.in.Cluster.Leader = ""
	c.in.LoglessVoters, c.in.NewestLog = []string{"n2", "n3"}, "n1"
	intact := c.diagnose().Problems[0]

	c.in.Cluster = client.ClusterStatus{Problem: "it is an old copy"}
	reverted := diagnosis.Diagnose(diagnosis.Input{Node: "n2", State: fsm.NewState(), Cluster: c.in.Cluster, Evidence: c.in.Evidence}).Problems[0]
	contains(t, reverted.Message, "it is an old copy")

	for _, p := range []client.StatusProblem{intact, reverted} {
		contains(t, p.Message, "nodes n2, n3 cannot vote")
		contains(t, p.Hint, "compare the logs of all nodes, and run paceline recover")
		contains(t, p.Hint, "node n1 has the newest log")
	}
}

func TestRejoiningNodeNamesTheVoterThatItAwaits(t *testing.T) {
	in := diagnosis.Input{Node: "n3", State: fsm.NewState()}
	want := func(message, hint string) {
		t.Helper()
		problems := diagnosis.Diagnose(in).Problems
		p := problems[slices.IndexFunc(problems, func(p client.StatusProblem) bool { return p.Code == "no_leader" })]
		contains(t, p.Message, message)
		contains(t, p.Hint, hint)
	}
	want("it has not joined a cluster yet", "--join")

	in.Cluster.ID = "c"
	want("it is rejoining its cluster with an empty log, and waits for a leader", "start a majority of the voters")

	in.AwaitedVoters = []string{"n1"}
	want("with an empty log, and waits for voter n1", "start voter n1")

	in.Reports = map[string]diagnosis.Report{"n3": {Losses: []diagnosis.Loss{{Dir: "log.set-aside/1"}}}}
	want("after a fork of the log, and waits for voter n1", "Do not empty this node's data directory: the only copy of the lost changes may be in log.set-aside/1")
}

func TestEmptyNode(t *testing.T) {
	r := diagnosis.Diagnose(diagnosis.Input{Node: "n1", State: fsm.NewState()})
	if got := fmt.Sprint(len(r.Problems), len(r.Warnings)); got != "1 0" || r.Problems[0].Code != "no_leader" {
		t.Errorf("%+v", r)
	}
}
