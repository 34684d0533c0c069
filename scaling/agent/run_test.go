package agent_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/fake"
)

func TestARunEndsWhileItsNodeRestarts(t *testing.T) {
	for exit, want := range map[*driver.Exit]fsm.RunState{
		{Known: true}:                  fsm.RunSucceeded,
		{Known: true, Code: 3}:         fsm.RunFailed,
		{Known: true, Signal: "USR1"}:  fsm.RunFailed,
		{Known: true, NodeFault: true}: fsm.RunUnknown,
		{}:                             fsm.RunUnknown,
		nil:                            fsm.RunUnknown, // the machine has lost all trace of it
	} {
		inBubble(t, func(t *fsm.Template) { t.Driver, t.Command = "process", "/web" }, func(w *world) {
			w.stop()
			w.driver = fake.New("process", fake.Hooks{})
			w.drivers = []driver.Driver{w.driver}
			w.start()
			w.Must(fsm.StartRun{Group: "web", Command: []string{"/migrate"}},
				fsm.PlaceRun{Group: "web", Run: 1, Term: 1, ID: "r1", Node: "n1"})
			w.pass(time.Second)
			if w.shutDown(); exit == nil {
				w.driver.EndAll()
			} else {
				w.driver.End("r1", *exit, "")
			}
			w.comeBack()
			w.pass(time.Second)
			if r := w.State().RunByInstance("r1"); r.State != want {
				t.Errorf("after %+v the run is %s, want %s", exit, r.State, want)
			}
			w.onceEach()
		})
	}
}

func TestHeldRunsBeginAfterTheRelease(t *testing.T) {
	inBubble(t, func(t *fsm.Template) { t.Driver, t.Command = "process", "/web" }, func(w *world) {
		w.stop()
		w.driver = fake.New("process", fake.Hooks{})
		w.drivers = []driver.Driver{w.driver}
		w.start()
		expect := func(state fsm.RunState, own int) {
			t.Helper()
			w.pass(time.Second)
			if r := w.State().RunByInstance("r1"); r.State != state || len(w.agent.OwnRuns()) != own {
				t.Errorf("the run is %s and the agent has %q, want %s and %d", r.State, w.agent.OwnRuns(), state, own)
			}
		}

		release := w.agent.HoldRuns()
		w.Must(fsm.StartRun{Group: "web", Command: []string{"/migrate"}},
			fsm.PlaceRun{Group: "web", Run: 1, Term: 1, ID: "r1", Node: "n1"})
		expect(fsm.RunPlanned, 0)

		release()
		expect(fsm.RunRunning, 1)

		w.driver.End("r1", driver.Exit{Known: true}, "")
		expect(fsm.RunSucceeded, 0)
	})
}
