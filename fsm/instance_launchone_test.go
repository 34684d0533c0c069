package fsm_test

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

func goldenLaunch(t *testing.T, index uint64) fsm.LogEntry {
	const name = "by-hand"
	return entryOf(t, index, fsm.RaiseLevel{To: fsm.LevelSafeguards},
		fsm.RegisterNode{Node: fsm.Node{Name: name, Incarnation: 1}},
		fsm.PutTemplate{Template: fsm.Template{Name: name, Driver: "process", Command: fsm.SampleCommand}},
		fsm.PutGroup{Group: fsm.Group{Name: name, Template: name, MaxSize: 2, Desired: 1}},
		fsm.AdvanceRollout{Group: name, Term: 1, Revision: fsm.AnyRevision, State: fsm.RolloutSucceeded},
		fsm.LaunchOneInstance{
			Group: name, ID: "01H", Node: name, ChosenAt: fsm.AnyRevision, Environment: map[string]string{"KEY": "hunter2"},
		})
}

func TestExtraVariablesLiveAsLongAsTheirInstance(t *testing.T) {
	m := fsm.NewMachine()
	apply(t, m, []fsm.LogEntry{entryOf(t, 1, fsm.InitCluster{ID: "c"}), goldenLaunch(t, 2)})
	launched := m.State()
	if n := strings.Count(dumpAll(t, launched), "hunter2"); n != 1 {
		t.Errorf("the value is in the state %d times", n)
	}

	ids := []string{"01H"}
	apply(t, m, []fsm.LogEntry{entryOf(t, 3, fsm.StopInstances{Instances: ids}, fsm.ForgetInstances{Instances: ids})})
	if strings.Contains(dumpAll(t, m.State()), "hunter2") {
		t.Error("the value has outlived its instance")
	}

	apply(t, m, []fsm.LogEntry{entryOf(t, 4, slices.Collect(launched.RestoreCommands())...)})
	if got := m.State().ExtraEnvironment("01H"); !maps.Equal(got, map[string]string{"KEY": "hunter2"}) {
		t.Errorf("restored: %v", got)
	}
}

func TestAHeldClustersSnapshotHasNoNewerSection(t *testing.T) {
	m := fsm.NewMachine()
	apply(t, m, []fsm.LogEntry{entryOf(t, 1, fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.LevelOperations})})
	if strings.Contains(dumpAll(t, m.State()), "manualLaunches") {
		t.Error("0.3.0 would not check this snapshot's digest")
	}
}
