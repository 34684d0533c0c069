package scaling_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling"
)

// expectSpread checks the running instances of n1, n2 and n3, as in "2/2/2", and whether their group is called concentrated.
func (w *world) expectSpread(when, want string, isConcentrated bool) {
	w.t.Helper()
	on := map[string]int{}
	for _, i := range w.in(fsm.Running) {
		on[i.Node]++
	}

	e, err := scaling.Explain(w.State(), "web", w.now, scaling.Limits{}, nil)
	must(w.t, err)
	if got := fmt.Sprintf("%d/%d/%d", on["n1"], on["n2"], on["n3"]); got != want || (e.Concentration != "") != isConcentrated {
		w.t.Fatalf("%s: %s, %q; want %s, concentrated: %t", when, got, e.Concentration, want, isConcentrated)
	}
}

// restartEngine ends the instances of a node, as a restart of Docker does.
func (w *world) restartEngine(node string) {
	for _, i := range w.in(fsm.Running) {
		if i.Node == node {
			report := fsm.InstanceReport{ID: i.ID, State: fsm.Failed, NodeFault: true, Incarnation: 1, Reason: "the engine was restarted"}
			w.must(w.t, fsm.ReportInstances{Node: node, NodeIncarnation: 1, Reports: []fsm.InstanceReport{report}})
		}
	}
}

// setDriverDown gives nodes the condition, or takes it away.
func (w *world) setDriverDown(isDown bool, nodes ...string) {
	for _, node := range nodes {
		c := fsm.RecordConditions{Node: node, Incarnation: 1, Term: fsmtest.Term}
		if isDown {
			c.Conditions = []fsm.NodeCondition{{Type: fsm.ConditionDriverDown, Subject: "process"}}
		}
		w.must(w.t, c)
	}
}

// newConcentratedWorld returns a group of six whose instances a passing fault of the other nodes has put on n1.
func newConcentratedWorld(t *testing.T) *world {
	w := newWorld(t, 6, fsm.Update{})
	w.run(10 * time.Minute)

	w.setDriverDown(true, "n2", "n3")
	w.restartEngine("n2")
	w.restartEngine("n3")
	w.run(time.Minute)
	w.expectSpread("during the fault", "6/0/0", false)

	w.setDriverDown(false, "n2", "n3")
	return w
}

func TestOneRestartOfEachEngineKeepsTheSpread(t *testing.T) {
	w := newWorld(t, 6, fsm.Update{})
	for _, node := range []string{"n1", "n2", "n3"} {
		w.restartEngine(node)
		w.run(8 * time.Second)
		w.expectSpread("after the restart on "+node, "2/2/2", false)
	}

	w.restartEngine("n3")
	w.run(time.Minute)
	w.expectSpread("after a second restart on n3", "3/3/0", false)
}

func TestAnEngineThatKeepsRestartingIsAvoided(t *testing.T) {
	w := newWorld(t, 6, fsm.Update{})
	for range 2 {
		w.run(time.Minute)
		w.restartEngine("n3")
	}

	w.run(time.Minute)
	w.expectSpread("although its instances had become stable", "3/3/0", false)
}

func TestANodeThatClaimsNoLaunchGetsAMoveEveryFiveMinutes(t *testing.T) {
	w := newConcentratedWorld(t)
	w.setDriverDown(true, "n2")

	canceled := 0
	for range 14 * 60 {
		w.tick()
		for _, i := range w.in(fsm.Planned) {
			w.must(t, fsm.CancelLaunches{Instances: []string{i.ID}, Term: fsmtest.Term})
			canceled++
		}
	}
	w.want("moves in 14 minutes", canceled, 3)
}

func TestAFailedMoveHidesNoConcentration(t *testing.T) {
	w := newConcentratedWorld(t)
	w.setDriverDown(true, "n3")
	w.crashing = "n2"
	w.run(30 * time.Minute)
	w.expectSpread("after the failure", "6/0/0", true)
}

func TestInstancesSpreadAfterAPassingFault(t *testing.T) {
	w := newConcentratedWorld(t)
	w.fewest, w.most = 6, 6
	launches := w.proposed("LaunchInstances")

	w.run(3 * time.Minute)
	w.expectSpread("soon after the fault", "6/0/0", true)

	w.run(10 * time.Minute)
	w.expectSpread("in the end", "2/2/2", false)
	w.want("moves", w.proposed("LaunchInstances")-launches, 4)
	w.want("fewest healthy", w.fewest, 6)
	w.want("most active", w.most, 7)
}

func TestFailedMoveIsNotRepeatedThatDay(t *testing.T) {
	w := newConcentratedWorld(t)
	w.crashing = "n2"
	w.run(30 * time.Minute)
	w.expectSpread("without the node on which it crashes", "3/0/3", false)

	w.crashing = ""
	w.now = w.now.Add(23 * time.Hour)
	w.run(time.Minute)
	w.expectSpread("within the day", "3/0/3", false)

	w.now = w.now.Add(time.Hour)
	w.run(5 * time.Minute)
	w.expectSpread("the next day", "2/2/2", false)
}
