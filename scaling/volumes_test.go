package scaling_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/scaling"
)

var startRun = fsm.StartRun{Group: "web", Command: []string{"/bin/true"}}

func TestVolumeRolloutStopsOnlyOncePrepared(t *testing.T) {
	w := newVolumeWorld(t)
	old := w.only()

	w.deploy(good)
	w.keeps(old, time.Minute)
	w.waitsFor("fetching the program of app v3 on node " + w.home)
	w.explains("before the old instance stops")

	w.prepare("connection refused")
	w.keeps(old, 10*time.Second)
	w.waitsFor("connection refused")

	w.prepare("")
	w.tick()
	w.want("draining", len(w.in(fsm.Draining)), 1)
	w.launchesAtOnce(w.home)
	w.until(fsm.RolloutSucceeded)
	w.serving(map[int]int{3: 1})
}

func TestVolumeRolloutThatCannotFetchLeavesTheInstance(t *testing.T) {
	for ends, autoRollback := range map[fsm.RolloutState]bool{fsm.RolloutRolledBack: true, fsm.RolloutFailed: false} {
		w := newVolumeWorld(t)
		w.change(func(g *fsm.Group) { g.Update.AutoRollback = &autoRollback })
		old := w.only()

		w.deploy(good)
		w.run(time.Minute) // a slow download does not use up the patience with errors
		w.prepare("no such image")
		if took := w.until(ends); took < 15*time.Second {
			t.Errorf("the rollout was given up after %s", took)
		}
		w.says("no such image; the old instance was not stopped")
		w.keeps(old, time.Minute)
	}
}

func TestVolumeRolloutDoesNotWaitIfNothingServes(t *testing.T) {
	w := newVolumeWorld(t)
	w.deploy(good)
	w.tick()

	w.report(fsm.Failed, "", "exit status 1", w.only())
	w.launchesAtOnce(w.home)
	w.want("version", w.only().Version, 3)
}

func TestVolumeRolloutAfterAFaultOfItsNode(t *testing.T) {
	for name, c := range map[string]struct{ faults, incarnation, version int }{
		"one restart":     {faults: 1, incarnation: 1, version: 3},
		"two restarts":    {faults: 2, incarnation: 1, version: 2},
		"a failed launch": {faults: 1, incarnation: 0, version: 2},
	} {
		t.Run(name, func(t *testing.T) {
			w := newVolumeWorld(t)
			w.deploy(good)
			w.prepare("")
			w.tick()
			w.launchesAtOnce(w.home)

			for range c.faults {
				fault := fsm.InstanceReport{ID: w.only().ID, State: fsm.Failed, NodeFault: true, Incarnation: c.incarnation}
				w.must(t, fsm.ReportInstances{Node: w.home, NodeIncarnation: 1, Reports: []fsm.InstanceReport{fault}})
				w.step(0) // the new version is in its back-off
				w.tick()
			}
			w.want("version", w.only().Version, c.version)

			w.run(5 * time.Minute)
			w.until(fsm.RolloutSucceeded)
			w.serving(map[int]int{3: 1})
		})
	}
}

func TestAJobGetsItsNodeAfterTheServerHasLeftTheVolume(t *testing.T) {
	w := newVolumeWorld(t)
	job := w.version(good)
	job.Template.RunFirst = &fsm.RunSpec{OwnCommand: true}
	w.must(t, job)
	w.change(func(g *fsm.Group) { g.Version, g.MinSize, g.MaxSize, g.Desired = 0, 0, 0, 0 })

	w.tick()
	w.waitsFor("instance " + w.only().ID + " must leave the volumes first")
	if r := w.lastRun(); r.State != fsm.RunPending {
		t.Fatalf("beside the server, the run is %s, want pending", r.State)
	}

	w.run(time.Minute)
	w.want("living instances", len(w.living()), 0)
	if r := w.lastRun(); r.State != fsm.RunPlanned {
		t.Errorf("the run is %s, want planned", r.State)
	}
}

func TestVolumeRollsBackOnlyWhatWasNeverHealthy(t *testing.T) {
	w := newVolumeWorld(t)
	w.deploy(exits)
	w.prepare("")
	w.until(fsm.RolloutRolledBack)
	w.serving(map[int]int{2: 1})

	noOldVersion := func() {
		if living := w.living(); len(living) > 0 && living[0].Version == 2 {
			t.Fatalf("the old version runs on converted data: %+v", w.rollout())
		}
	}
	w.deploy(diesLate)
	w.prepare("")
	w.until(fsm.RolloutFailed)
	w.says("not rolled back: app v4 has been healthy on the volume")
	w.says("paceline group rollback web")
	w.runChecked(2*time.Minute, noOldVersion)

	w.must(t, fsm.ResumeRollout{Group: "web"}, fsm.PauseRollout{Group: "web"})
	w.runChecked(time.Minute, noOldVersion)

	w.must(t, fsm.RollBackGroup{Group: "web"})
	w.until(fsm.RolloutRolledBack)
	w.serving(map[int]int{2: 1})
}

func TestVolumeInstanceIsNotStoppedForWhatCannotStart(t *testing.T) {
	diskFull := []fsm.NodeCondition{{Type: fsm.ConditionDiskFull, Message: "no space"}}
	for says, cause := range map[string]func(w *volumeWorld){
		"volume web/data is missing": func(w *volumeWorld) {
			w.reportVolume("its marker is unreadable")
			w.deploy(good)
		},
		"which is out of disk space": func(w *volumeWorld) {
			w.must(t, fsm.RecordConditions{Node: w.home, Incarnation: 1, Term: fsmtest.Term, Conditions: diskFull})
			w.deploy(good)
		},
		"does not have 20 cores free": func(w *volumeWorld) {
			large := w.version(good)
			large.Template.Resources.CPU = 20
			w.must(t, node("large", "a", 64), large)
			w.change(func(g *fsm.Group) { g.Version = 0 })
		},
	} {
		w := newVolumeWorld(t)
		old := w.only()

		cause(w)
		w.prepare("")
		w.keeps(old, 10*time.Second)
		w.until(fsm.RolloutStalled)
		w.says(says)
		w.explains(says)
	}
}

func TestGroupWaitsForAMissingVolume(t *testing.T) {
	w := newVolumeWorld(t)
	w.reportVolume("its directory is gone")

	w.dbDown = true
	w.keeps(w.only(), 10*time.Second)
	w.explains("it is not replaced")
	w.dbDown = false

	w.report(fsm.Failed, "", "exit status 1", w.only())
	w.must(t, fsm.RestartGroup{Group: "web"}, startRun)
	w.run(5 * time.Second)
	w.want("living", len(w.living()), 0)
	w.explains("volume web/data is missing: its directory is gone; see where its copies are: paceline volume get web/data")
	w.says("volume web/data is missing")
	if r := w.lastRun(); !r.State.Terminal() || !strings.Contains(r.Reason, "is missing") {
		t.Errorf("the run is %s: %s", r.State, r.Reason)
	}

	w.reportVolume("")
	w.launchesAtOnce(w.home)
}

func TestVolumeGroupWaitsForItsNode(t *testing.T) {
	w := newVolumeWorld(t)
	w.change(func(g *fsm.Group) { g.Update.Deadline = fsm.Duration(20 * time.Second) })
	old := w.only()

	w.setNode(w.home, false)
	w.deploy(good)
	w.must(t, startRun)
	w.keeps(old, time.Minute)
	w.waitsFor("its volumes are on node " + w.home + ", which is down")
	w.explains("0 of 1 running; 1 may still be running on a node that is down")
	if r := w.lastRun(); r.State != fsm.RunPending {
		t.Errorf("the run is %s: %s", r.State, r.Reason)
	}

	w.setNode(w.home, true)
	w.keeps(old, 10*time.Second)
	w.waitsFor("fetching the program")
	if r := w.lastRun(); r.Node != w.home {
		t.Errorf("the run is %s on node %q", r.State, r.Node)
	}

	w.prepare("")
	w.run(5 * time.Second)
	w.setNode(w.home, false)
	w.run(time.Minute)
	w.waitsFor("which is down") // its last health is no proof

	w.setNode(w.home, true)
	w.until(fsm.RolloutSucceeded)
}

func TestRunDoesNotWaitForItsNodeForever(t *testing.T) {
	w := newVolumeWorld(t)
	w.setNode(w.home, false)
	w.must(t, startRun)

	w.now = w.now.Add(time.Hour)
	w.tick()
	if r := w.lastRun(); !r.State.Terminal() || !strings.Contains(r.Reason, "which is down") {
		t.Errorf("the run is %s: %s", r.State, r.Reason)
	}
}

func TestVolumeInstanceStaysOnItsNode(t *testing.T) {
	for says, cause := range map[string]func(w *volumeWorld){
		"which is draining": func(w *volumeWorld) { w.must(t, fsm.DrainNode{Node: w.home, Drain: true}) },
		"which lacks the group's zone or node labels": func(w *volumeWorld) {
			w.must(t, labelled("n4", "ssd"))
			w.change(func(g *fsm.Group) { g.NodeLabels = map[string]string{"disk": "ssd"} })
		},
	} {
		w := newVolumeWorld(t)
		cause(w)
		w.keeps(w.only(), time.Minute)
		w.explains(says + "; to move them: paceline volume move web/data NODE")

		w.must(t, startRun)
		w.report(fsm.Failed, "", "exit status 1", w.only())
		w.launchesAtOnce(w.home)
		if r := w.lastRun(); r.Node != w.home {
			t.Errorf("the run is %s on node %q: %s", r.State, r.Node, r.Reason)
		}

		w.run(5 * time.Second)
		w.dbDown = true
		w.tick()
		w.dbDown = false
		w.launchesAtOnce(w.home)
	}
}

func TestDrainPreviewKeepsAVolumeInstance(t *testing.T) {
	w := newVolumeWorld(t)
	moves, err := scaling.PreviewDrain(w.State(), w.home, w.now, nil)
	must(t, err)
	if len(moves) != 1 || moves[0].Stay != 1 || moves[0].Reason != "its volumes are on the node" {
		t.Errorf("got %+v", moves)
	}
}

func TestMoveStopsTheInstanceAndKeepsItsCapacity(t *testing.T) {
	for _, isSwitched := range []bool{true, false} {
		w := newVolumeWorld(t)
		w.change(func(g *fsm.Group) { g.MinSize = 0 })
		w.must(t, fsm.MoveVolumes{Group: "web", To: w.other})
		w.addFiller()
		w.keeps(w.only(), 5*time.Second)

		w.must(t, fsm.FreezeVolumes{MoveAttempt: w.attempt()}, startRun)
		w.run(time.Minute)
		w.want("living", len(w.living()), 0)
		w.explains("its volumes are moving to node " + w.other)

		node := w.home
		if isSwitched {
			node = w.other
			w.must(t, fsm.SwitchVolumes{MoveAttempt: w.attempt()})
		} else {
			w.must(t, fsm.ThawVolumes{MoveAttempt: w.attempt(), Reason: "the target went away"})
		}
		w.launchesAtOnce(node)
		if r := w.lastRun(); r.Node != node {
			t.Errorf("the run is %s on node %q: %s", r.State, r.Node, r.Reason)
		}
	}
}

func TestMoveEndsABackoff(t *testing.T) {
	w := newVolumeWorld(t)
	w.behaves[2] = exits
	w.run(45 * time.Second)
	for k := 0; k < 10 && len(w.living()) > 0; k++ {
		w.tick()
	}

	w.must(t, fsm.MoveVolumes{Group: "web", To: w.other})
	w.must(t, fsm.FreezeVolumes{MoveAttempt: w.attempt()})
	w.must(t, fsm.SwitchVolumes{MoveAttempt: w.attempt()})
	w.launchesAtOnce(w.other)
}

func TestMoveToAFullNodeIsRefused(t *testing.T) {
	w := newVolumeWorld(t)
	w.addFiller()
	w.tick()

	_, err := w.Propose(t.Context(), fsm.MoveVolumes{Group: "web", To: w.other})
	if err == nil || !strings.Contains(err.Error(), "does not have 0.1 cores free") {
		t.Errorf("got %v", err)
	}
}

func TestFirstPlacementBindsTheRestOfThePass(t *testing.T) {
	app := template("app", 0.1)
	app.Template.Volumes = []fsm.VolumeMount{{Name: "data"}}
	s := newScene(t, app, group("web", 1, 1, 1), startRun, startRun, fsm.BeginRemoval{Node: "n1"})

	s.step(0)
	if node := s.State().VolumeNode("web"); node == "" || node == "n1" {
		t.Errorf("the volume is on node %q", node)
	}
}

func TestRestoredVolumesIgnoreTheFailuresOfOtherGroups(t *testing.T) {
	wiki := template("wiki", 0.1)
	wiki.Template.Volumes = []fsm.VolumeMount{{Name: "data"}}
	owner := group("wiki", 1, 1, 1)
	owner.Group.Template = "wiki"
	s := newScene(t, group("web", 1, 1, 1))
	s.step(0)
	failure := fsm.InstanceReport{ID: s.livingOn("n1").ID, State: fsm.Failed, NodeFault: true}
	s.must(t, fsm.ReportInstances{Node: "n1", NodeIncarnation: 1, Reports: []fsm.InstanceReport{failure}})
	s.setUp(wiki, owner, fsm.CommitBackup{Backup: "b", Attempt: "a", Loads: []fsm.PlannedLoad{{Group: "wiki", Files: true}}})

	s.step(time.Minute) // web shuns n1 for its replacement
	if node := s.State().VolumeNode("wiki"); node != "n1" {
		t.Errorf("the volume is on node %q, want n1", node)
	}
}

func TestInstanceOutlastsItsOnlyNode(t *testing.T) {
	w := newWorld(t, 1, fsm.Update{})
	only := w.living()[0]
	w.change(func(g *fsm.Group) { g.Zones = []string{only.Zone} })
	isSame := func() {
		if living := w.living(); len(living) != 1 || living[0].ID != only.ID || living[0].State != fsm.Running {
			t.Fatalf("the instance was given up: %s", w.explain(0))
		}
	}

	w.setNode(only.Node, false)
	w.runChecked(time.Minute, isSame)
	w.explains("1 may still be running on a node that is down")

	w.setNode(only.Node, true)
	w.runChecked(time.Minute, isSame)

	w.setNode(only.Node, false)
	w.must(t, node("n4", only.Zone, 16))
	w.run(5 * time.Second)
	w.serving(map[int]int{2: 1})
	if got := w.living()[0].Node; got != "n4" {
		t.Errorf("the instance is on %s", got)
	}
}

func TestRolloutKeepsWhatOutlastsItsOnlyNode(t *testing.T) {
	tier.Require(t, tier.CI)
	const size = 2
	strategies := []fsm.Update{{}, {MaxUnavailable: 1}, {MaxSurge: new(0), MaxUnavailable: 2}, canarySteps, blueGreen}

	for k, u := range strategies {
		for _, downAfter := range []int{0, 1, 3, 5, 8, 13, 21, 34, 55, 89} {
			t.Run(fmt.Sprintf("strategy %d, down after %d s", k, downAfter), func(t *testing.T) {
				w := newWorld(t, size, u, func(w *world) {
					w.setNode("n2", false)
					w.setNode("n3", false)
				})
				w.deploy(good)
				w.run(time.Duration(downAfter) * time.Second)

				serving := func() int {
					return len(slices.DeleteFunc(w.living(), func(i *fsm.Instance) bool { return !i.Serves() }))
				}
				want := min(size, serving())
				w.setNode("n1", false)
				w.runChecked(time.Minute, func() {
					if serving() < want {
						t.Fatalf("%d instances may still serve, want %d: %s", serving(), want, w.explain(0))
					}
				})

				w.setNode("n1", true)
				w.run(time.Minute)
				if serving() < size {
					t.Errorf("%d instances serve after the node's return: %s", serving(), w.explain(0))
				}
			})
		}
	}
}
