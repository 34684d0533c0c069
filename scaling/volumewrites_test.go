package scaling_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// writeChecks plays the gate of a group's volumes, and their node's check of the files.
type writeChecks struct {
	// newVersionsWrite is the result of each check. While checksHang, there is none.
	newVersionsWrite, checksHang bool
}

func (w *writeChecks) attendWrites(t *testing.T, c *cluster, group string) {
	s := c.State()
	n, exists := s.Nodes.Get(s.VolumeNode(group))
	if !exists || n.State == fsm.NodeStateDown {
		return
	}

	for _, i := range s.InstancesOf(group) {
		if i.State == fsm.Starting && s.MustReportLaunch(group, i.Release()) && s.ActiveRollout(group).State != fsm.RolloutRollingBack {
			c.must(t, fsm.ReportVolumeLaunch{Node: n.Name, NodeIncarnation: n.Incarnation, Launch: i.ID})
		}
	}
	if s.AwaitsWriteCheck(group) && !w.checksHang {
		c.must(t, fsm.ReportVolumeWrites{Node: n.Name, NodeIncarnation: n.Incarnation, Group: group, Last: s.VolumeUseOf(group).Last, Found: w.newVersionsWrite})
	}
}

// keepsOldVersionOff checks for ten minutes that version 2 is not launched, not even during the new version's back-offs.
func (w *volumeWorld) keepsOldVersionOff() {
	w.t.Helper()
	w.runChecked(10*time.Minute, func() {
		for _, i := range w.in(fsm.Planned) {
			if i.Version == 2 {
				w.t.Fatalf("the old version is launched: %+v", w.rollout())
			}
		}
	})
}

func TestOnlyAUserStartsTheOldVersionOnWrittenFiles(t *testing.T) {
	for _, behaviour := range []string{exits, neverHealthy, fallsIll} {
		t.Run(behaviour, func(t *testing.T) {
			w := newVolumeWorld(t)
			w.newVersionsWrite = true
			w.deploy(behaviour)
			w.prepare("")
			w.keepsOldVersionOff()
			w.until(fsm.RolloutFailed)
			w.says("may have converted")
			w.says("; to roll back anyway: paceline group rollback web")

			w.must(t, fsm.RollBackGroup{Group: "web"})
			w.until(fsm.RolloutRolledBack)
			w.serving(map[int]int{2: 1})
		})
	}
}

func TestVersionThatWroteNothingIsRolledBackAfterTheCheck(t *testing.T) {
	w := newVolumeWorld(t)
	w.checksHang = true
	w.deploy(exits)
	w.prepare("")
	w.keepsOldVersionOff()
	w.waitsFor("its node checks whether app v3 has written to the volumes")
	w.want("living instances", len(w.living()), 0)

	w.checksHang = false
	w.runChecked(2*time.Minute, func() {
		if w.rollout().NeedsPerson() {
			t.Fatalf("on its way back, the rollout is %+v", w.rollout())
		}
	})
	w.until(fsm.RolloutRolledBack)
	w.serving(map[int]int{2: 1})
}

func TestSettingsAloneAreRolledBackUnlessThatIsOff(t *testing.T) {
	for _, autoRollback := range []bool{true, false} {
		w := newVolumeWorld(t)
		w.newVersionsWrite = true
		next := w.version(exits)
		next.Template.Args, next.Template.Environment = []string{"2"}, map[string]string{"MISTYPED": "1"}
		w.must(t, next)
		w.change(func(g *fsm.Group) { g.Version, g.Update.AutoRollback = 0, &autoRollback })
		w.prepare("")

		if autoRollback {
			w.until(fsm.RolloutRolledBack)
			w.serving(map[int]int{2: 1})
			continue
		}
		w.keepsOldVersionOff()
		w.until(fsm.RolloutFailed)
		w.says("not rolled back: autoRollback is false")
	}
}

func TestFailedMigrationOnAVolume(t *testing.T) {
	for end, writes := range map[fsm.RolloutState]bool{fsm.RolloutFailed: true, fsm.RolloutRolledBack: false} {
		w := newVolumeWorld(t)
		old := w.only()
		next := w.version(good)
		next.Template.Args, next.Template.RunFirst = []string{"2"}, &fsm.RunSpec{Command: []string{"/migrate"}}
		w.must(t, next)
		w.change(func(g *fsm.Group) { g.Version = 0 })
		w.tick()

		id := w.lastRun().Instance
		report := func(state fsm.InstanceState, exitCode *int) fsm.Command {
			return fsm.ReportInstances{Node: w.home, NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: id, State: state, ExitCode: exitCode}}}
		}
		w.must(t, report(fsm.Starting, nil), fsm.ReportVolumeLaunch{Node: w.home, NodeIncarnation: 1, Launch: id}, report(fsm.Stopped, new(1)))
		w.newVersionsWrite, w.checksHang = writes, true
		w.keeps(old, time.Minute)
		w.waitsFor("its node checks whether app v3 has written")

		w.checksHang = false
		w.until(end)
		w.keeps(old, time.Minute)

		w.fireCron()
		w.tick()
		w.expectRun(map[bool]fsm.RunState{true: fsm.RunPending, false: fsm.RunPlanned}[writes], 2, "")
	}
}

func TestSetLeavesOnlyTheMemberDownWhoseFilesWereWritten(t *testing.T) {
	w := newSetWorld(t, nil)
	w.newVersionsWrite = true
	w.deploy(exits)
	w.run(10 * time.Minute)
	w.wantStopped(db2)
	w.contains(w.State().LastRollout(db2).Outcome, "the volume's files changed while")
	if i := w.instance(db2); i.Version == 1 {
		t.Errorf("the old version runs on written files: %+v", i)
	}

	w.deploy(good)
	w.settle()
	w.wantVersions(3, 3, 3)
}
