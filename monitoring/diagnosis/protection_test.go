package diagnosis_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

func TestRolloutHeldByProtectedInstances(t *testing.T) {
	c := newCluster(t)
	waitFor := func(text string) {
		progress := fsm.RolloutProgress{State: fsm.RolloutRunning, Waiting: text}
		c.Must(fsm.AdvanceRollout{Group: "web", Revision: fsm.AnyRevision, Term: fsmtest.Term, RolloutProgress: progress})
	}
	protect := func(id string) {
		c.Must(fsm.ProtectInstance{Instance: id, Protect: true, For: fsm.Duration(5 * time.Minute)})
	}

	c.Must(fsm.RestartGroup{Group: "web"})
	protect("web-1")
	protect("web-3")
	waitFor("the canary's requests")
	c.expectQuiet(time.Minute)

	waitFor("instance web-3 is protected until noon")
	c.expectQuiet(30 * time.Second)
	c.pass(5 * time.Second)
	contains(t, c.expect("rollout_held web")[0].Message, "waits for protected instances web-1, web-3")

	c.pass(5 * time.Minute)
	c.expect()
}
