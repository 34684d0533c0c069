package agent_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/fake"
)

// confirmingDriver gives every exit the same verdict.
type confirmingDriver struct {
	*fake.Driver
	verdict error
}

func (d confirmingDriver) ConfirmExit(context.Context, string) error { return d.verdict }

// useDriver restarts the agent with another driver.
func (w *world) useDriver(d driver.Driver) {
	w.stop()
	w.drivers = []driver.Driver{d}
	w.start()
}

func TestOnlyAnExitThatNobodyCausedIsFinal(t *testing.T) {
	end := func(w *world, e driver.Exit) { w.driver.End("i1", e, "") }
	clean := driver.Exit{Known: true}
	judged := func(verdict error) func(*world) {
		return func(w *world) {
			w.useDriver(confirmingDriver{w.driver, verdict})
			w.pass(time.Second)
			end(w, clean)
		}
	}
	listensFor := func(age time.Duration) func(*world) {
		return func(w *world) {
			report := fsm.InstanceReport{ID: "i1", State: fsm.Running, Listening: &fsm.Listening{Ports: []int{5432}}}
			w.Must(fsm.ReportInstances{Node: node, NodeIncarnation: w.epoch, Reports: []fsm.InstanceReport{report}})
			w.pass(age)
			end(w, clean)
		}
	}

	for name, c := range map[string]struct {
		happens              func(*world)
		completes, nodeFault bool
	}{
		"status 0":          {happens: func(w *world) { end(w, clean) }, completes: true},
		"a crash":           {happens: func(w *world) { end(w, driver.Exit{Known: true, Code: 1}) }},
		"an unknown status": {happens: func(w *world) { end(w, driver.Exit{}) }},
		"with its engine":   {happens: func(w *world) { end(w, driver.Exit{Known: true, NodeFault: true}) }, nodeFault: true},
		"confirmed":         {happens: judged(nil), completes: true},
		"a brief listener":  {happens: listensFor(time.Minute), completes: true},
		"an old server":     {happens: listensFor(61 * time.Minute)},
		"a signal":          {happens: judged(errors.New("it was stopped by a signal"))},
		"an engine's stop":  {happens: judged(fsm.Errorf(fsm.Unavailable, "docker engine", "", "is not responding")), nodeFault: true},
		"during a reboot": {nodeFault: true, happens: func(w *world) {
			w.shutDown()
			end(w, clean)
			w.comeBack()
		}},
		"just before a reboot": {nodeFault: true, happens: func(w *world) {
			end(w, clean)
			w.pass(time.Second)
			w.shutDown()
			w.comeBack()
		}},
		"while the node shuts down": {nodeFault: true, happens: func(w *world) {
			end(w, clean)
			w.pass(time.Second)
			w.Must(fsm.NodeStopping{Node: node, Incarnation: w.epoch})
		}},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, nil, func(w *world) {
				w.Must(fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "app", MinSize: 1, MaxSize: 1, Desired: 1, MayComplete: true}})
				w.launchAndWait("i1")
				c.happens(w)
				w.pass(10 * time.Second)

				row := w.row(t, "i1")
				if row.HasCompleted() != c.completes || (row.State == fsm.Failed) == c.completes || row.NodeFault != c.nodeFault {
					t.Errorf("it is %s (%s); its node's fault: %t", row.State, row.Reason, row.NodeFault)
				}
			})
		})
	}
}
