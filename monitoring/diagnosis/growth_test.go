package diagnosis_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/internal/text/phrase"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

func TestGrowthUseless(t *testing.T) {
	c := newCluster(t)
	load := fsm.Policy{Group: "web", Name: "load", Type: fsm.PolicyTarget, Metric: "memory", Target: 50}
	c.Must(fsm.PutPolicy{Policy: load})
	evaluate := func(growth fsm.Growth) {
		e := fsm.Evaluation{Observation: fsm.Observation{At: c.in.Now}, From: 3, Need: 3, To: 3, Rules: 2}
		e.Findings = []fsm.Finding{{Policy: "load", Verdict: fsm.VerdictWon, Size: 3, Growth: growth}}
		round := fsm.RecordRound{Term: fsmtest.Term, Revision: c.State().Revision()}
		round.Add("web", &e, "")
		c.Must(round)
	}

	evaluate(fsm.Growth{Waiting: true})
	c.expect()

	evaluate(fsm.Growth{Failures: 1, Base: fsm.GrowthPoint{At: c.in.Now.Unix() - 180, Serving: 2}})
	contains(t, c.expect("growth_useless web")[0].Message, "more than 2 instances did not lower memory")

	load.Target = 80
	c.Must(fsm.PutPolicy{Policy: load})
	c.expect()
}

// scalesOnJobs gives web the policy "load", with a target of 10 jobs.
func scalesOnJobs(t *testing.T) *cluster {
	c := newCluster(t)
	c.Must(fsm.PutPolicy{Policy: fsm.Policy{Group: "web", Name: "load", Type: fsm.PolicyTarget, Metric: "jobs", Target: 10}})
	return c
}

// evaluateFor records the same evaluation of web in each step.
func (c *cluster) evaluateFor(d time.Duration, e fsm.Evaluation) {
	for range d / diagnosis.Step {
		e.At, e.From, e.To, e.Rules = c.in.Now, 3, 3, 2
		round := fsm.RecordRound{Term: fsmtest.Term, Revision: c.State().Revision()}
		round.Add("web", &e, "")
		c.Must(round)
		c.pass(diagnosis.Step)
	}
}

func TestGroupAtMax(t *testing.T) {
	c := scalesOnJobs(t)
	row, _ := c.State().Groups.Get("web")
	g := *row
	g.MaxSize = 3
	c.Must(fsm.PutGroup{Group: g})
	limited := func(jobs float64) fsm.Evaluation {
		e := fsm.Evaluation{Need: 4, Winner: "load", Clamps: []fsm.Clamp{{Limit: "maxSize", From: 4, To: 3}}}
		e.Readings = []fsm.Reading{{Metric: "jobs", Value: jobs, Total: jobs}}
		e.Findings = []fsm.Finding{{Policy: "load", Verdict: fsm.VerdictWon, Size: 4}}
		return e
	}

	c.evaluateFor(2*time.Minute, limited(29)) // only the headroom is missing
	c.expect()

	c.evaluateFor(40*time.Second, limited(35))
	c.expect()

	c.evaluateFor(10*time.Second, limited(35))
	contains(t, c.expect("group_at_max web")[0].Message, "at its maximum of 3 instances")

	c.evaluateFor(diagnosis.Step, limited(29))
	c.expect()
}

func TestASourceThatHasStoppedIsReportedSooner(t *testing.T) {
	for after, readings := range map[time.Duration][]fsm.Reading{
		30 * time.Second: {{Metric: "jobs", Shared: true, Problem: "its source has stopped pushing"}},
		2 * time.Minute:  nil,
	} {
		c := scalesOnJobs(t)
		e := fsm.Evaluation{Need: 3, Findings: []fsm.Finding{{Policy: "load", Verdict: fsm.VerdictNoData, Since: c.in.Now.Unix()}}}
		e.Readings = readings
		c.evaluateFor(after-diagnosis.Step, e)
		c.expect()

		c.evaluateFor(2*diagnosis.Step, e)
		c.expect("metric_missing web")
	}
}

func TestGroupAtMaxAdvisesMoreOnlyIfGrowthMayHelp(t *testing.T) {
	point := func(serving int, mean, requests float64) fsm.GrowthPoint {
		return fsm.GrowthPoint{Serving: serving, Mean: mean, Requests: requests}
	}
	for name, k := range map[string]struct {
		metric       string
		growth       fsm.Growth
		advisesRaise bool
	}{
		"an idle worker":        {"jobs", fsm.Growth{AtCeiling: true, First: point(1, 80, 0), Latest: point(3, 80, 0)}, false},
		"workers with relief":   {"jobs", fsm.Growth{AtCeiling: true, First: point(1, 80, 0), Latest: point(3, 60, 0)}, true},
		"a load that has risen": {"jobs", fsm.Growth{First: point(1, 50, 0), Latest: point(3, 80, 0)}, true},
		"heaps that fill":       {"memory", fsm.Growth{First: point(1, 70, 0.5), Latest: point(3, 80, 0.6)}, false},
		"memory for requests":   {"memory", fsm.Growth{First: point(1, 70, 10), Latest: point(3, 80, 40)}, true},
	} {
		c := newCluster(t)
		row, _ := c.State().Groups.Get("web")
		g := *row
		g.MaxSize = 3
		c.Must(fsm.PutGroup{Group: g}, fsm.PutPolicy{Policy: fsm.Policy{Group: "web", Name: "load", Type: fsm.PolicyTarget, Metric: k.metric, Target: 50}})

		e := fsm.Evaluation{Need: 6, Winner: "load", Clamps: []fsm.Clamp{{Limit: "maxSize", From: 6, To: 3}}}
		e.Readings = []fsm.Reading{{Metric: k.metric, Value: k.growth.Latest.Mean, Total: 3 * k.growth.Latest.Mean}}
		e.Findings = []fsm.Finding{{Policy: "load", Verdict: fsm.VerdictWon, Size: 6, Growth: k.growth}}
		c.evaluateFor(time.Minute, e)
		if found := c.expect("group_at_max web")[0]; strings.Contains(found.Hint, "--max") != k.advisesRaise {
			t.Errorf("%s: %s; %s", name, found.Message, found.Hint)
		}
	}
}

func TestTheHintFitsTheMissingMetric(t *testing.T) {
	for _, k := range []struct{ metric, problem, want string }{
		{"jobs", "", "make its source push it"},
		{"jobs", "job arrives instead, " + phrase.UnusedMetric, "correct the metric's name"},
		{"request", "", "push it, or use the built-in metric: paceline policy update web load --metric requests"},
	} {
		c := newCluster(t)
		c.Must(fsm.PutPolicy{Policy: fsm.Policy{Group: "web", Name: "load", Type: fsm.PolicyTarget, Metric: k.metric, Target: 10}})
		e := fsm.Evaluation{Need: 3, Findings: []fsm.Finding{{Policy: "load", Verdict: fsm.VerdictNoData, Since: c.in.Now.Unix()}}}
		if k.problem != "" {
			e.Readings = []fsm.Reading{{Metric: k.metric, Problem: k.problem}}
		}

		c.evaluateFor(3*time.Minute, e)
		c.expectHint("metric_missing", k.want)
	}
}

func TestGroupAtMaxAdvisesNoMoreDuringAnOutageElsewhere(t *testing.T) {
	c := scalesOnJobs(t)
	row, _ := c.State().Groups.Get("web")
	g := *row
	g.MaxSize = 3
	c.Must(fsm.PutGroup{Group: g})
	e := fsm.Evaluation{Need: 4, Winner: "load", Clamps: []fsm.Clamp{{Limit: "maxSize", From: 4, To: 3}}}
	e.Readings = []fsm.Reading{{Metric: "jobs", Value: 35, Total: 35}}
	e.Findings = []fsm.Finding{{Policy: "load", Verdict: fsm.VerdictWon, Size: 4}}

	w := c.workload(1, allOfWeb(healthy)...)
	c.evaluateFor(2*time.Minute, e)
	contains(t, c.findingWith("group_at_max").Hint, "--max")

	w.streams = allOfWeb(stream{perSecond: 4, errors: 1})
	c.evaluateFor(time.Minute, e)
	c.expectHint("group_at_max", "check what it calls")
}
