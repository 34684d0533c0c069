package fsm_test

import (
	"bytes"
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

const leakyReason = "exit status 1" + fsm.OutputMarker + "password hunter2"

// withOutput returns a cluster one level below LevelOperations, in which an earlier release has
// put output into every kind of row that takes it.
func withOutput(t *testing.T) *holder {
	h := &holder{t: t, m: fsm.NewMachine()}
	report := func(r ...fsm.InstanceReport) fsm.Command {
		return fsm.ReportInstances{Node: "n1", NodeIncarnation: 1, Reports: r}
	}
	h.must(
		fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.LevelOperations - 1},
		fsm.RegisterNode{Node: fsm.Node{Name: "n1", Incarnation: 1, Drivers: []string{"process"}}},
		portTemplate("web", 0), fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "web", MaxSize: 2, Desired: 2}},
		fsm.LaunchInstances{Group: "web", Term: 1, Release: fsm.Release{Template: "web", Version: 1, Rollout: 1}, Launches: []fsm.Launch{{ID: "a", Node: "n1"}, {ID: "b", Node: "n1"}}},
		report(fsm.InstanceReport{ID: "a", State: fsm.Failed, Reason: leakyReason}),
		report(fsm.InstanceReport{ID: "b", State: fsm.Starting}, fsm.InstanceReport{ID: "b", State: fsm.Running, Health: fsm.Unhealthy, Reason: leakyReason}),
		fsm.StopInstances{Instances: []string{"b"}},
		fsm.StartRun{Group: "web", Command: []string{"/bin/true"}},
		fsm.StopRun{Group: "web", Run: 1, Cause: leakyReason},
	)
	h.advance("web", fsm.RolloutProgress{State: fsm.RolloutStalled, Outcome: leakyReason, Waiting: leakyReason, Stuck: leakyReason})

	if n := bytes.Count(h.snapshot(), []byte("hunter2")); n != 7 {
		t.Fatalf("the state of an earlier level has the output %d times, want 7", n)
	}
	return h
}

func (h *holder) advance(group string, to fsm.RolloutProgress) {
	h.t.Helper()
	h.must(fsm.AdvanceRollout{Group: group, Term: 1, Revision: h.m.State().LastRollout(group).Revision, RolloutProgress: to})
}

func (h *holder) snapshot() []byte {
	var b bytes.Buffer
	must(h.t, h.m.State().WriteSnapshot(&b))
	return b.Bytes()
}

func (h *holder) wantNoOutput() {
	h.t.Helper()
	if bytes.Contains(h.snapshot(), []byte("hunter2")) {
		h.t.Error("a snapshot has the output")
	}
	if i, _ := h.m.State().Instances.Get("a"); i.Reason != "exit status 1" {
		h.t.Errorf("the reason is %q", i.Reason)
	}
}

func TestOutputIsRemovedWithTheLevel(t *testing.T) {
	h := withOutput(t)
	h.must(fsm.RaiseLevel{To: fsm.LevelOperations})
	h.wantNoOutput()

	// These were planned before the level rose.
	h.advance("web", fsm.RolloutProgress{State: fsm.RolloutFailed, Outcome: leakyReason})
	h.must(fsm.ReportInstances{Node: "n1", NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: "b", State: fsm.Failed, Reason: leakyReason}}})
	h.wantNoOutput()
}

func TestRestoreBringsNoOutputBack(t *testing.T) {
	h := withOutput(t)
	old := h.m.State()
	h.must(fsm.RaiseLevel{To: fsm.LevelOperations})

	commands := slices.Collect(old.RestoreCommands())
	for _, c := range commands {
		if piece, is := c.(fsm.StageRestore); is && bytes.Contains(piece.Data, []byte("hunter2")) {
			t.Error("the log gets the output")
		}
	}
	h.must(commands...)
	h.wantNoOutput()

	if i, _ := old.Instances.Get("a"); i.Reason != leakyReason {
		t.Error("the restore has changed the state that it reads")
	}
}
