package diagnosis_test

import (
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/fsmtest"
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
