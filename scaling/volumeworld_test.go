package scaling_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling"
)

// volumeWorld is a world whose group has the volume web/data. Every plan of it is applied, so a refusal fails the test.
type volumeWorld struct {
	*world
	// home is the node that the first placement chose, and other is another one.
	home, other string
}

func newVolumeWorld(t *testing.T) *volumeWorld {
	w := &volumeWorld{world: newWorld(t, 1, fsm.Update{}, func(w *world) { w.mounts = []fsm.VolumeMount{{Name: "data"}} })}
	w.home, w.other = w.volumes().Node, "n2"
	if w.home == w.other {
		w.other = "n1"
	}

	w.reportVolume("")
	return w
}

func (w *volumeWorld) volumes() *fsm.VolumeSet { return w.State().AttachedVolumes("web") }

func (w *volumeWorld) incarnation() uint64 {
	n, _ := w.State().Nodes.Get(w.volumes().Node)
	return n.Incarnation
}

func (w *volumeWorld) reportVolume(problem string) {
	v := w.volumes().Volumes[0]
	report := fsm.VolumeReport{Group: "web", ID: v.ID, Generation: v.Generation, Problem: problem}
	w.must(w.t, fsm.ReportVolumes{Node: w.volumes().Node, NodeIncarnation: w.incarnation(), Reports: []fsm.VolumeReport{report}})
}

// prepare reports that the volume's node has fetched the group's program, or why it could not.
func (w *volumeWorld) prepare(failure string) {
	g := w.group()
	outcome := fsm.VolumePreparation{Release: g.Release(), Error: failure}
	w.must(w.t, fsm.ReportPrepared{Node: w.volumes().Node, NodeIncarnation: w.incarnation(), Group: "web", VolumePreparation: outcome})
}

func (w *volumeWorld) attempt() fsm.MoveAttempt {
	m := w.volumes().Move
	return fsm.MoveAttempt{Group: "web", Generation: m.Generation, Attempt: m.Attempt}
}

// only returns the group's one living instance.
func (w *volumeWorld) only() *fsm.Instance {
	w.t.Helper()
	living := w.living()
	if len(living) != 1 {
		w.t.Fatalf("%d instances live: %s", len(living), w.explain(0))
	}
	return living[0]
}

// keeps checks that an instance is still running after a while, and that the planner has come to rest.
func (w *volumeWorld) keeps(i *fsm.Instance, d time.Duration) {
	w.t.Helper()
	w.run(d)

	got := w.only()
	if got.ID != i.ID || got.State != fsm.Running {
		w.t.Fatalf("instance %s is %s, want %s running: %s", got.ID, got.State, i.ID, w.explain(0))
	}
	if left := w.planNow().Commands(); len(left) > 0 {
		w.t.Fatalf("the planner does not rest: %+v", left)
	}
}

func (w *world) planNow() scaling.Plan {
	return scaling.Planner{Term: fsmtest.Term, NewID: w.id}.Plan(w.State(), w.now)
}

func (w *world) waitsFor(text string) {
	w.t.Helper()
	if r := w.rollout(); r.State != fsm.RolloutRunning || !strings.Contains(r.Waiting, text) {
		w.t.Errorf("the rollout is %s (%s) and waits for %q, want %q", r.State, r.Outcome, r.Waiting, text)
	}
}

// launchesAtOnce checks that the next tick leaves a planned instance on a node.
func (w *volumeWorld) launchesAtOnce(node string) {
	w.t.Helper()
	w.tick()
	if i := w.only(); i.State != fsm.Planned || i.Node != node {
		w.t.Fatalf("the instance is %s on %s, want planned on %s: %s", i.State, i.Node, node, w.explain(0))
	}
}

func (w *volumeWorld) lastRun() *fsm.Run {
	for _, r := range w.State().Runs.Backward("web/") {
		return r
	}
	return nil
}

// addFiller adds a group whose minimum takes all cores of the three nodes, if it can get them.
func (w *volumeWorld) addFiller() {
	g := group("filler", 3, 3, 3)
	g.Group.Template, g.Group.Priority = "filler", 10
	w.must(w.t, template("filler", 16), g)
}
