package diagnosis_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

// cluster has three healthy voters, and the group web with a stable instance on each. n1 diagnoses.
type cluster struct {
	*fsmtest.Cluster
	t   *testing.T
	in  diagnosis.Input
	ids int
	// traffic is what a node's proxy counts in a step; nil for nothing.
	traffic func(node string) diagnosis.Sample
}

func newCluster(t *testing.T) *cluster { return newClusterAt(t, fsm.NewestLevel) }

func newClusterAt(t *testing.T, level int) *cluster {
	c := &cluster{Cluster: fsmtest.New(), t: t}
	c.in = diagnosis.Input{Node: "n1", Now: time.Date(2100, 1, 2, 12, 0, 0, 0, time.UTC)}
	c.in.Cluster = client.ClusterStatus{Leader: "n1", Term: 1, Quorum: client.Quorum{Voters: 3, Healthy: 3, CanLose: 1}}
	c.in.Reports = map[string]diagnosis.Report{}
	c.Clock = func() time.Time { return c.in.Now }

	c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: level})
	for _, name := range []string{"n1", "n2", "n3"} {
		c.addNode(name)
	}

	c.Group("web", &fsm.Service{})
	c.Must(fsm.SetDesired{Group: "web", To: 3})
	for _, name := range []string{"n1", "n2", "n3"} {
		c.launch(name)
	}

	c.pass(10 * time.Minute)
	return c
}

func (c *cluster) addNode(name string) {
	c.Node(fsm.Node{Name: name, Traffic: name + ":7780"})
	c.Must(fsm.AttachStore{Node: name, Incarnation: 1, Store: "store-" + name, Process: 1})
	c.in.Cluster.Members = append(c.in.Cluster.Members, client.Member{Name: name, Role: "voter", Status: "alive"})
	c.in.Reports[name] = diagnosis.Report{At: c.in.Now}
}

// launch adds a healthy instance of web: web-1, web-2 and so on.
func (c *cluster) launch(node string) string {
	c.ids++
	id := fmt.Sprint("web-", c.ids)
	c.Run("web", id, node, fsmtest.Address, fsm.Healthy)
	return id
}

func (c *cluster) fail(id, reason string) {
	i, _ := c.State().Instances.Get(id)
	c.Must(fsm.ReportInstances{Node: i.Node, NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: id, State: fsm.Failed, Reason: reason}}})
}

func (c *cluster) setConditions(node string, types ...fsm.ConditionType) {
	var list []fsm.NodeCondition
	for _, kind := range types {
		list = append(list, fsm.NodeCondition{Type: kind, Message: "details"})
	}
	c.Must(fsm.RecordConditions{Node: node, Incarnation: 1, Term: fsmtest.Term, Conditions: list})
}

// pass lets time pass in steps, in each of which the nodes report and n1 observes.
func (c *cluster) pass(d time.Duration) {
	for range d / diagnosis.Step {
		c.in.Now = c.in.Now.Add(diagnosis.Step)

		for _, m := range c.in.Cluster.Members {
			if _, reports := c.in.Reports[m.Name]; !reports {
				continue
			}

			var sample diagnosis.Sample
			if c.traffic != nil {
				sample = c.traffic(m.Name)
			}
			sample.End = c.in.Now.Unix()
			r := c.in.Reports[m.Name]
			r.At, r.Samples = c.in.Now, diagnosis.AppendSample(r.Samples, sample)
			c.in.Reports[m.Name] = r
		}

		c.in.State = c.State()
		c.in.History = c.in.History.Observe(c.in)
	}
}

func (c *cluster) diagnose() diagnosis.Result {
	c.in.State = c.State()
	return diagnosis.Diagnose(c.in)
}

// expect checks that the findings are exactly these, as "code name", with the problems first. It returns them.
func (c *cluster) expect(want ...string) []client.StatusProblem {
	c.t.Helper()
	r := c.diagnose()
	all := slices.Concat(r.Problems, r.Warnings)

	var got []string
	for _, p := range all {
		got = append(got, strings.TrimSpace(p.Code+" "+p.Name))
		if p.Hint == "" || p.Kind == "" || (p.Severity == client.SeverityProblem) != slices.Contains(r.Problems, p) {
			c.t.Errorf("malformed: %+v", p)
		}
		if p.Summary == "" || !strings.HasPrefix(p.Message, p.Summary) || !strings.HasSuffix(p.Message, p.Detail) {
			c.t.Errorf("the summary and the detail are not the message's: %+v", p)
		}

		isCause := func(o client.StatusProblem) bool {
			return p.Cause == client.ProblemRef{Code: o.Code, Name: o.Name} && o.Cause == client.ProblemRef{}
		}
		if p.Cause.Code != "" && !slices.ContainsFunc(all, isCause) {
			c.t.Errorf("the cause is no finding, or has a cause itself: %+v", p)
		}
	}

	if !slices.Equal(got, want) {
		c.t.Fatalf("got %q, want %q\n%+v", got, want, all)
	}
	return all
}

// expectQuiet lets time pass, and checks after each step that there is no finding.
func (c *cluster) expectQuiet(d time.Duration) {
	c.t.Helper()
	for range d / diagnosis.Step {
		c.pass(diagnosis.Step)
		c.expect()
	}
}

func contains(t *testing.T, text, want string) {
	t.Helper()
	if !strings.Contains(text, want) {
		t.Errorf("%q lacks %q", text, want)
	}
}
