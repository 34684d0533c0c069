package diagnosis_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

func TestTrialUndone(t *testing.T) {
	c := newCluster(t)
	interval := 5 * time.Second
	evaluate := func(state fsm.OverloadState, failures int) {
		e := fsm.Evaluation{At: c.in.Now, From: 3, Need: 3, To: 3, Rules: fsm.CurrentRules}
		e.Interval = fsm.Duration(interval)
		e.Overload = fsm.Overload{State: state, Since: c.in.Now.Unix() - 60, LastAt: c.in.Now.Unix(), Failures: failures}
		round := fsm.RecordRound{Term: fsmtest.Term, Revision: c.State().Revision()}
		round.Add("web", &e, "")
		c.Must(round)
	}

	evaluate(fsm.OverloadTrial, 0)
	c.expect()

	evaluate(fsm.OverloadUndone, 1)
	contains(t, c.expect("trial_undone web")[0].Message, "did not raise its throughput: 1 trial undone")

	evaluate(fsm.OverloadTrial, 1) // the next trial does not resolve it
	c.expect("trial_undone web")

	c.pass(time.Minute)
	c.expect()

	interval = time.Minute // the finding lasts from one evaluation to the next
	evaluate(fsm.OverloadUndone, 1)
	c.pass(interval)
	c.expect("trial_undone web")
}
