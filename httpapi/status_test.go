package httpapi_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// noon is later than the real time, in which the fixture is made.
var noon = time.Date(2100, 1, 2, 12, 0, 0, 0, time.UTC)

// statusCase is a cluster whose time and membership a test sets.
type statusCase struct {
	*api
	now    time.Time
	status client.ClusterStatus
}

func newStatusCase(t *testing.T) *statusCase {
	s := &statusCase{now: noon}
	s.api = newAPI(t, func(cfg *httpapi.Config) {
		s.status = cfg.Status()
		cfg.Status = func() client.ClusterStatus { return s.status }
		cfg.Explain = func(group string) string { return "planned: " + group }
		c := cfg.Cluster.(*httpapitest.Cluster)
		c.Clock = func() time.Time { return s.now }
	})
	s.cluster.Must(fsm.DeleteGroup{Group: "web"}) // the fixture is of another time
	return s
}

// group makes a group whose instances are healthy since noon.
func (s *statusCase) group(name string, size int) {
	s.cluster.Must(fsm.PutGroup{Group: fsm.Group{Name: name, Template: "web", MinSize: 0, MaxSize: 9, Desired: size}})
	for k := range size {
		s.launch(name, fmt.Sprintf("%s-%d", name, k), "n1")
		s.cluster.Report(fmt.Sprintf("%s-%d", name, k), fsm.Running, fsm.Healthy)
	}
}

func (s *statusCase) launch(group, id, node string) {
	s.cluster.Must(fsm.LaunchInstances{Group: group, Term: fsmtest.Term, Launches: []fsm.Launch{{ID: id, Node: node}}})
	if node == "n1" {
		s.cluster.Report(id, fsm.Starting, "")
	}
}

func (s *statusCase) after(d time.Duration) { s.now = s.now.Add(d) }

func (s *statusCase) read() client.Status {
	s.t.Helper()
	return want[client.Status](s.t, s.do("GET", "/v1/status", ""), 200)
}

func TestStatusOfAHealthyCluster(t *testing.T) {
	s := newStatusCase(t)
	s.group("api", 2)
	s.cluster.Must(fsm.PutPolicy{Policy: fsm.Policy{Group: "api", Name: "busy", Metric: "cpu", Operator: fsm.Greater, Threshold: 70, Direction: fsm.Up, Adjustment: 1}})
	for k := range 7 {
		s.after(time.Minute)
		s.cluster.Must(fsm.RecordDecision{Term: fsmtest.Term, Decision: fsm.Decision{
			Group: "api", From: 2 + k%2, To: 3 - k%2, Winner: "busy", Reason: fmt.Sprint("reason ", k), Metrics: map[string]float64{"cpu": 80},
		}})
	}
	s.after(time.Minute)
	s.cluster.Must(fsm.SetDesired{Group: "api", To: 2, Reason: "by hand"})
	st := s.read()
	if len(st.Problems) != 0 || st.Node != "n1" || st.Cluster.Leader != "n1" || !st.At.Equal(s.now) || st.Truncated {
		t.Errorf("status %+v", st)
	}
	g := st.Groups[slices.IndexFunc(st.Groups, func(g client.GroupSummary) bool { return g.Name == "api" })]
	if g.Desired != 2 || g.Running != 2 || g.Healthy != 2 || g.Version != 1 || g.Explanation != "2 desired, 2 healthy" {
		t.Errorf("group %+v", g)
	}
	if p := g.Policies[0]; p.Name != "busy" || !p.Enabled || p.Value == nil || *p.Value != 80 || p.At.IsZero() {
		t.Errorf("policy %+v", p)
	}
	if n := st.Nodes[0]; n.Name != "n1" || n.State != "ready" || n.Role != "leader" || n.Instances != 4 || n.Resources.CPU != 4 {
		t.Errorf("node %+v", n)
	}
	if len(st.Changes) != 5 || st.Changes[0].Reason != "reason 6" || st.Changes[4].Reason != "reason 2" || st.Changes[0].Policy != "busy" {
		t.Errorf("changes %+v", st.Changes)
	}
	if st.Totals != (client.StatusTotals{Nodes: 1, Groups: 2, Instances: 4}) {
		t.Errorf("totals %+v", st.Totals)
	}
}

// Each problem is told with its beginning, which is that of the rows.
func TestStatusProblems(t *testing.T) {
	cases := map[string]struct {
		make func(s *statusCase)
		kind string
		text string
		ago  time.Duration
	}{
		"no leader": {func(s *statusCase) {
			s.status.Leader, s.cluster.Age = "", 3*time.Minute
		}, client.ProblemNoLeader, "no leader: nothing can be changed", 3 * time.Minute},
		"quorum": {func(s *statusCase) {
			s.status.Quorum = client.Quorum{Voters: 3, Healthy: 2, CanLose: 0}
		}, client.ProblemQuorum, "2 of 3 are healthy", -1},
		"node down": {func(s *statusCase) {
			s.cluster.Must(fsm.RegisterNode{Node: fsm.Node{Name: "n2", Incarnation: 1}})
			s.cluster.Must(fsm.NodeDown{Node: "n2", Incarnation: 1, Term: fsmtest.Term, Reason: "no contact"})
			s.after(time.Hour)
		}, client.ProblemNode, "node n2 is down: no contact", time.Hour},
		"node down, seen after a restart without a quorum": {func(s *statusCase) {
			s.cluster.Must(fsm.RegisterNode{Node: fsm.Node{Name: "n2", Incarnation: 1}})
			s.cluster.Must(fsm.NodeDown{Node: "n2", Incarnation: 1, Term: fsmtest.Term, Reason: "no contact"})
			s.cluster.Age = time.Hour
		}, client.ProblemNode, "node n2 is down: no contact", time.Hour},
		"node silent": {func(s *statusCase) {
			s.cluster.Must(fsm.RegisterNode{Node: fsm.Node{Name: "n2", Incarnation: 1}})
			s.status.Members = append(s.status.Members, client.Member{Name: "n2", Role: "voter", Status: "suspect", LastContactMs: 9000})
		}, client.ProblemNode, "node n2 is unreachable", 9 * time.Second},
		"no leader, and no voter known to be gone": {func(s *statusCase) {
			s.status.Leader, s.status.Quorum = "", client.Quorum{Voters: 3, Healthy: 3, CanLose: 1}
		}, client.ProblemNoLeader, "has not yet detected which voters are down", 0},
		"all drained": {func(s *statusCase) {
			s.cluster.Must(fsm.DrainNode{Node: "n1", Drain: true})
			s.after(time.Hour)
		}, client.ProblemNode, "no node accepts instances", time.Hour},
		"never healthy": {func(s *statusCase) {
			s.group("api", 1)
			s.cluster.Must(fsm.SetDesired{Group: "api", To: 2})
			s.launch("api", "api-9", "n1")
			s.cluster.Must(fsm.ReportInstances{Node: "n1", NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: "api-9", State: fsm.Running, Reason: "answered 500"}}})
			s.after(time.Minute)
		}, client.ProblemGroup, "group api has 1 of 2 instances healthy: answered 500", time.Minute},
		"crashes": {func(s *statusCase) {
			s.group("api", 2)
			s.after(time.Hour)
			s.cluster.Report("api-0", fsm.Failed, "")
			s.after(4 * time.Second)
			s.launch("api", "api-9", "n1")
			s.cluster.Must(fsm.ReportInstances{Node: "n1", NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: "api-9", State: fsm.Failed, Reason: "exit status 3"}}})
			s.after(8 * time.Second)
		}, client.ProblemGroup, "group api has 1 of 2 instances healthy: exit status 3", 12 * time.Second},
		"never started": {func(s *statusCase) {
			s.group("api", 0)
			s.cluster.Must(fsm.SetDesired{Group: "api", To: 2})
			s.after(time.Second)
			s.launch("api", "api-9", "n1")
			s.cluster.Must(fsm.ReportInstances{Node: "n1", NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: "api-9", State: fsm.Failed, Reason: "is not on this node's list"}}})
		}, client.ProblemGroup, "group api has 0 of 2 instances healthy: is not on this node's list", 0},
		"unhealthy": {func(s *statusCase) {
			s.group("api", 2)
			s.after(time.Hour)
			s.cluster.Report("api-0", fsm.Running, fsm.Unhealthy)
			s.after(time.Minute)
		}, client.ProblemGroup, "group api has 1 of 2 instances healthy: planned: api", time.Minute},
		"lost artifact": {func(s *statusCase) {
			digest := "sha256:" + strings.Repeat("a", 64)
			s.cluster.Must(fsm.PutArtifact{Sent: true, Artifact: fsm.Artifact{Digest: digest}},
				fsm.PutTemplate{Template: fsm.Template{Name: "api", Driver: "process", Artifact: digest, Command: "/bin/sh"}},
				fsm.PutGroup{Group: fsm.Group{Name: "api", Template: "api", MaxSize: 1}})
		}, client.ProblemGroup, "group api needs artifact sha256:aaaa…, which is not on any live node", -1},
		"no room": {func(s *statusCase) {
			s.group("api", 2)
			s.after(time.Hour)
			s.cluster.Must(fsm.SetDesired{Group: "api", To: 5})
			s.after(2 * time.Minute)
		}, client.ProblemGroup, "group api has 2 of 5 instances healthy: planned: api", 2 * time.Minute},
		"stuck update": {func(s *statusCase) {
			s.group("api", 2)
			s.after(time.Hour)
			next, _ := s.cluster.State().Templates.Get("web")
			changed := *next
			changed.Labels = map[string]string{"release": "2"}
			s.cluster.Must(fsm.PutTemplate{Template: changed}, fsm.PutGroup{Group: fsm.Group{Name: "api", Template: "web", MaxSize: 9, Desired: 2}})
			s.after(time.Minute)
			s.cluster.Must(fsm.AdvanceRollout{Group: "api", Term: 1, Revision: fsm.AnyRevision, State: fsm.RolloutStalled, Outcome: "no room"})
		}, client.ProblemGroup, "rollout 2 of group api (web v1 → v2) stalled: no room", time.Minute},
		"shards that nobody serves": {func(s *statusCase) {
			s.cluster.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "orders", Shards: 16}})
			s.after(time.Hour)
		}, client.ProblemKeyspace, "keyspace orders has 16 shards not being served", -1},
		"old answer": {func(s *statusCase) { s.cluster.Age = time.Minute }, client.ProblemOldAnswer, "the data from node n1 is stale", time.Minute},
		"state":      {func(s *statusCase) { s.status.Problem = "the disk is full" }, client.ProblemState, "node n1: the disk is full", -1},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			s := newStatusCase(t)
			c.make(s)
			st := s.read()
			if len(st.Problems) == 0 {
				t.Fatal("no problem is told")
			}
			p := st.Problems[0]
			if p.Kind != c.kind || !strings.Contains(p.Message, c.text) || p.Hint == "" {
				t.Errorf("problem %+v", p)
			}
			if ago := st.At.Sub(p.Since); c.ago < 0 != p.Since.IsZero() || c.ago >= 0 && ago != c.ago {
				t.Errorf("since %s, %s ago", p.Since, ago)
			}
		})
	}
}

// What goes by itself is no problem: a launch, a replacement, a group at 0.
func TestStatusLeavesWhatIsUsual(t *testing.T) {
	s := newStatusCase(t)
	s.group("api", 2)
	s.group("idle", 0)
	s.group("only", 1)
	s.after(time.Hour)
	s.cluster.Report("api-0", fsm.Failed, "")
	s.cluster.Report("only-0", fsm.Failed, "")
	s.after(5 * time.Second)
	if st := s.read(); len(st.Problems) != 0 {
		t.Errorf("a replacement: %+v", st.Problems)
	}
	// An old failure that was made good is none either, however the group stands now.
	s.launch("only", "only-2", "n1")
	s.cluster.Report("only-2", fsm.Running, fsm.Healthy)
	s.launch("api", "api-2", "n1")
	s.cluster.Report("api-2", fsm.Running, fsm.Healthy)
	s.after(time.Hour)
	s.cluster.Must(fsm.SetDesired{Group: "api", To: 3})
	s.launch("api", "api-3", "n1")
	s.after(5 * time.Second)
	if st := s.read(); len(st.Problems) != 0 {
		t.Errorf("a launch: %+v", st.Problems)
	}
}

// A status is bounded, and what is wrong comes first.
func TestStatusIsBounded(t *testing.T) {
	s := newStatusCase(t)
	for k := range 120 {
		s.cluster.Must(fsm.PutGroup{Group: fsm.Group{Name: fmt.Sprintf("g%03d", k), Template: "web", MaxSize: 9}})
	}
	s.cluster.Must(fsm.SetDesired{Group: "g119", To: 1})
	s.after(time.Minute)
	st := s.read()
	if len(st.Groups) != 100 || st.Totals.Groups != 121 || !st.Truncated || st.Groups[0].Name != "g119" || st.Groups[1].Name != "g000" {
		t.Errorf("%d groups of %d, first %s", len(st.Groups), st.Totals.Groups, st.Groups[0].Name)
	}
}

// A node that must not answer from its state still tells its status, and why.
func TestStatusOfAHaltedNode(t *testing.T) {
	s := newStatusCase(t)
	s.cluster.HaltedBy = fsm.Errorf(fsm.Unavailable, "node", "", "has stopped")
	s.status.Problem = "the states differ"
	if st := s.read(); st.Problems[0].Kind != client.ProblemState {
		t.Errorf("problems %+v", st.Problems)
	}
}

// Groups are listed with what they have.
func TestGroupsAreListedWithCounts(t *testing.T) {
	a := newAPI(t)
	l := want[client.List[client.GroupItem]](t, a.do("GET", "/v1/groups", ""), 200)
	if g := l.Items[0]; g.Name != "web" || g.Status != (client.GroupCounts{Current: 2, Running: 1, Healthy: 1}) {
		t.Errorf("%+v", g)
	}
}

// How a group stands is told apart from what happened to it, and plans of the
// leader only while there is one.
func TestGroupStatusTellsHistoryApart(t *testing.T) {
	s := newStatusCase(t)
	s.group("api", 2)
	s.cluster.Must(fsm.SetDesired{Group: "api", To: 3, Reason: "launch day"})
	read := func() client.GroupStatus {
		return want[client.GroupStatus](t, s.do("GET", "/v1/groups/api/status", ""), 200)
	}
	st := read()
	if x := st.LastChange; x == nil || x.From != 2 || x.To != 3 || x.Reason != "launch day" || !x.At.Equal(noon) || st.Explanation != "planned: api" {
		t.Errorf("%+v, last change %+v", st, x)
	}
	s.status.Leader = ""
	if text := read().Explanation; strings.Contains(text, "planned") || !strings.Contains(text, "no leader:") {
		t.Errorf("without a leader: %s", text)
	}
}

// Shards and sessions count for a node only while their instance lives.
func TestStatusCountsByNode(t *testing.T) {
	a := newAPI(t)
	expect := func(counts string) {
		t.Helper()
		st := want[client.Status](t, a.do("GET", "/v1/status", ""), 200)

		got := fmt.Sprintf("%v %+v", st.ShardsByNode, st.StickyGroups)
		if got != counts {
			t.Errorf("got %s, want %s", got, counts)
		}
	}

	httpapitest.Orders(a.cluster)
	serve(a.cluster, fsm.StickyHash, 3)
	expect("map[orders:map[n1:16]] []")

	serve(a.cluster, fsm.StickyTable, 3)
	for n := range 6 {
		a.route(fmt.Sprint("s", n))
	}
	expect("map[orders:map[n1:16]] [{Name:web Sessions:6 Orphaned:0 ByNode:map[n1:6] Moved:0}]")

	a.cluster.Report(httpapitest.InstanceID(1), fsm.Failed, "")
	expect("map[orders:map[]] [{Name:web Sessions:6 Orphaned:2 ByNode:map[n1:4] Moved:0}]")

	for n := range 6 {
		a.route(fmt.Sprint("s", n))
	}
	expect("map[orders:map[]] [{Name:web Sessions:6 Orphaned:0 ByNode:map[n1:6] Moved:2}]")
}
