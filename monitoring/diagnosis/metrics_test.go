package diagnosis_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

// lackData gives a group a step policy, and records an evaluation in which that has no data.
func (c *cluster) lackData(p fsm.Policy, problem string) {
	p.Name, p.Operator, p.Threshold, p.Adjustment = "load", fsm.Greater, 10, 1
	c.Must(fsm.PutPolicy{Policy: p})

	g, _ := c.State().Groups.Get(p.Group)
	e := fsm.Evaluation{At: c.in.Now, From: g.Desired, Need: g.Desired, To: g.Desired, Rules: 2}
	e.Findings = []fsm.Finding{{Policy: "load", Verdict: fsm.VerdictNoData, Since: c.in.Now.Unix()}}
	if problem != "" {
		e.Readings = []fsm.Reading{{Metric: p.Metric, Problem: problem}}
	}

	round := fsm.RecordRound{Term: fsmtest.Term, Revision: c.State().Revision()}
	round.Add(p.Group, &e, "")
	c.Must(round)
}

func TestStepPoliciesWithoutData(t *testing.T) {
	for name, k := range map[string]struct {
		policy  fsm.Policy
		problem string
		after   time.Duration
		want    string
	}{
		"pushed":            {fsm.Policy{Metric: "jobs", Direction: fsm.Up}, "", 2 * time.Minute, "no data for jobs, which must be pushed"},
		"measured":          {fsm.Policy{Metric: "cpu", Direction: fsm.Up}, "", 2 * time.Minute, "no data for cpu, which the nodes measure"},
		"queried":           {fsm.Policy{Metric: "jobs", Query: "jobs", Direction: fsm.Up}, "the query matches no series", 30 * time.Second, "Prometheus: the query matches no series"},
		"only shrinks":      {fsm.Policy{Metric: "jobs", Direction: fsm.Down}, "", 5 * time.Minute, ""},
		"shadow":            {fsm.Policy{Metric: "jobs", Direction: fsm.Up, Mode: fsm.ModeShadow}, "", 5 * time.Minute, ""},
		"idle":              {fsm.Policy{Metric: "responseTime", Direction: fsm.Up}, "", 5 * time.Minute, ""},
		"idle in a formula": {fsm.Policy{Metric: "slow", Formula: "2 * responseTime", Direction: fsm.Up}, "its input responseTime has no samples", 5 * time.Minute, ""},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			k.policy.Group = "web"
			c.lackData(k.policy, k.problem)
			c.expectQuiet(k.after)

			c.pass(diagnosis.Step)
			if k.want == "" {
				c.expect()
				return
			}
			contains(t, c.expect("metric_missing web")[0].Message, k.want)
		})
	}
}

func TestAGroupWithoutInstancesNeedsNoSamples(t *testing.T) {
	c := newCluster(t)
	c.Must(fsm.PutGroup{Group: fsm.Group{Name: "asleep", Template: "web", MaxSize: 2}})
	c.lackData(fsm.Policy{Group: "asleep", Metric: "jobs", Direction: fsm.Up}, "")
	c.expectQuiet(5 * time.Minute)
}

func TestAFailingPrometheusIsOneCause(t *testing.T) {
	for problem, cause := range map[string]string{"the Prometheus server returned 503 Service Unavailable": "api", "the query matches no series": ""} {
		c := newCluster(t)
		c.Must(fsm.PutGroup{Group: fsm.Group{Name: "api", Template: "web", MaxSize: 2}})
		for _, group := range []string{"api", "web"} {
			c.lackData(fsm.Policy{Group: group, Metric: "jobs", Query: "jobs", Direction: fsm.Up}, problem)
		}

		c.pass(time.Minute)
		found := c.expect("metric_missing api", "metric_missing web")
		if found[0].Cause.Name != "" || found[1].Cause.Name != cause {
			t.Errorf("%s: got %+v", problem, found)
		}
	}
}
