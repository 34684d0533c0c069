package agent_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/fake"
)

func (w *world) launchWith(id string, environment map[string]string) {
	if w.State().ActiveRollout("web") != nil {
		w.Must(fsm.AdvanceRollout{Group: "web", Term: 1, Revision: fsm.AnyRevision, State: fsm.RolloutSucceeded})
	}
	w.Must(fsm.LaunchOneInstance{Group: "web", ID: id, Node: node, Environment: environment})
	w.pass(time.Second)
}

// describingDriver asks for the spec of a console, as a driver does for an instance that it has adopted.
type describingDriver struct {
	driver.Consoles
	*fake.Driver
	spec   driver.Spec
	inCopy bool
}

func (d *describingDriver) ExecConsole(ctx context.Context, _ string, e driver.ConsoleExec) (_ driver.Session, err error) {
	d.inCopy = e.InCopy
	d.spec, err = e.Spec(ctx)
	return nil, err
}

func TestExtraVariablesReachTheLaunchAndConsoles(t *testing.T) {
	withColor := func(t *fsm.Template) { t.Environment = map[string]string{"COLOR": "blue", "SIZE": "big"} }
	inBubble(t, withColor, func(w *world) {
		w.launchWith("i1", map[string]string{"COLOR": "red", "LD_PRELOAD": "/trace.so"})

		w.stop()
		d := &describingDriver{Driver: w.driver}
		w.drivers = []driver.Driver{d}
		w.start()
		if _, err := w.agent.Exec(w.t.Context(), "i1", []string{"env"}, driver.Console{}); err != nil {
			w.t.Fatal(err)
		}

		for _, s := range []driver.Spec{w.started["i1"], d.spec} {
			if s.Environment["COLOR"] != "red" || s.Environment["SIZE"] != "big" || !slices.Contains(s.AllowedEnv, "LD_PRELOAD") {
				t.Errorf("environment %v, to be checked by the node: %v", s.Environment, s.AllowedEnv)
			}
		}
	})
}

func TestAConsoleSaysWhetherItIsInACopy(t *testing.T) {
	inBubble(t, nil, func(w *world) {
		w.launchWith("live", nil)
		w.stop()

		row, _ := w.State().Nodes.Get(node)
		withProcesses := *row
		withProcesses.Drivers = []string{"fake", "process"}
		w.Must(fsm.RegisterNode{Node: withProcesses})
		w.Must(fsm.CreateCopy{
			Load: fsm.PlannedLoad{Group: "copy", Files: true}, Attempt: "a", Backup: "b", Node: node, Unisolated: true, Group: fsm.Group{Name: "db"},
			Template: fsm.Template{Driver: "process", Command: "/db", Volumes: []fsm.VolumeMount{{Name: "data"}}},
		})
		vs, _ := w.State().VolumeSets.Get("copy")
		loaded := fsm.VolumeReport{Group: "copy", ID: vs.Volumes[0].ID, Generation: vs.Volumes[0].Generation}
		w.Must(fsm.ReportVolumes{Node: node, NodeIncarnation: row.Incarnation, Reports: []fsm.VolumeReport{loaded}}, fsm.FinishLoad{Group: "copy"})
		w.Must(fsm.LaunchInstances{Group: "copy", Term: 1, Launches: []fsm.Launch{{ID: "copied", Node: node}}})
		for _, state := range []fsm.InstanceState{fsm.Starting, fsm.Running} {
			w.Must(fsm.ReportInstances{Node: node, NodeIncarnation: row.Incarnation, Reports: []fsm.InstanceReport{{ID: "copied", State: state}}})
		}

		fakes, processes := &describingDriver{Driver: w.driver}, &describingDriver{Driver: fake.New("process", fake.Hooks{})}
		w.drivers = []driver.Driver{fakes, processes}
		w.start()
		for _, id := range []string{"live", "copied"} {
			if _, err := w.agent.Exec(w.t.Context(), id, []string{"sh"}, driver.Console{}); err != nil {
				t.Error(err)
			}
		}

		if fakes.inCopy || !processes.inCopy {
			t.Errorf("the live instance is in a copy: %v; the copy's: %v", fakes.inCopy, processes.inCopy)
		}
	})
}

func TestALaunchErrorQuotesNoExtraVariable(t *testing.T) {
	inBubble(t, nil, func(w *world) {
		w.mu.Lock()
		w.refuse = errors.New("bad request: KEY=hunter2")
		w.mu.Unlock()
		w.launchWith("i1", map[string]string{"KEY": "hunter2"})

		reason := w.want(t, "i1", fsm.Failed, fsm.Unknown).Reason
		if !strings.Contains(reason, "KEY=") || strings.Contains(reason, "hunter2") {
			t.Errorf("the reason is %q", reason)
		}
	})
}
