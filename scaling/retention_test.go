package scaling_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling"
)

const (
	startUp      = 12 * time.Second
	restartGrace = 2 * time.Minute
	// untilDown is how long the node watcher takes to mark a silent node down.
	untilDown = 3500 * time.Millisecond
)

// absence is the group web at its maximum size, with all loops, and one instance whose agent will go away.
type absence struct {
	*cluster
	t        *testing.T
	witness  *witness
	instance *fsm.Instance
}

// inAbsence runs a test in virtual time. The commands create the group web.
func inAbsence(t *testing.T, setup []fsm.Command, test func(*absence)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		a := &absence{cluster: newFleet(t, setup...), t: t, witness: &witness{by: "n3", asked: map[string][]time.Time{}}}
		watcher := scaling.NewNodeWatcher(scaling.NodeWatcherConfig{Witness: a.witness}, a, a)
		watch := func(ctx context.Context) { must(t, watcher.Run(ctx, fsmtest.Term)) }
		loops(t, (&agents{c: a.cluster, slow: startUp}).run, a.reconciler(t, scaling.ReconcilerConfig{}, fsmtest.Term), watch)
		elapse(time.Minute)

		for _, i := range a.State().InstancesOf("web") {
			a.instance = i
		}
		test(a)
	})
}

// leave ends the agent, after an announcement if there is a grace, and waits until its node is down.
func (a *absence) leave(grace time.Duration) {
	a.t.Helper()
	if grace > 0 {
		a.must(a.t, fsm.NodeStopping{Node: a.instance.Node, Incarnation: 1, Grace: fsm.Duration(grace)})
	}
	a.with(func() { a.dead[a.instance.Node] = true })

	elapse(untilDown)
	if n, _ := a.State().Nodes.Get(a.instance.Node); n.State != fsm.NodeStateDown {
		a.t.Fatalf("the node is still %s", n.State)
	}
}

func (a *absence) comeBack() {
	n, _ := a.State().Nodes.Get(a.instance.Node)
	back := node(n.Name, n.Zone, n.Resources.CPU)
	back.Node.Incarnation = 2
	a.with(func() { delete(a.dead, n.Name) })
	a.must(a.t, back)
}

// expect checks the state of the instance, and how many of its group are active.
func (a *absence) expect(when string, state fsm.InstanceState, active int) {
	a.t.Helper()
	i, _ := a.State().Instances.Get(a.instance.ID)
	if _, got, _ := tally(a.State(), "web"); i.State != state || got != active {
		a.t.Fatalf("%s: it is %s, and %d are active; want %s and %d", when, i.State, got, state, active)
	}
}

func (a *absence) expectSentence(part string) {
	a.t.Helper()
	e, err := scaling.Explain(a.State(), "web", a.Now(), scaling.Limits{}, nil)
	must(a.t, err)
	if !strings.Contains(e.Sentence, part) {
		a.t.Errorf("%q lacks %q", e.Sentence, part)
	}
}

func groupOfOne() []fsm.Command { return []fsm.Command{group("web", 1, 1, 1)} }

func TestInstanceServesUntilItsReplacementIsHealthy(t *testing.T) {
	inAbsence(t, groupOfOne(), func(a *absence) {
		a.leave(0)
		a.expect("once the node is down", fsm.Running, 2)
		a.expectSentence("1 still serving on a node that is down, until a replacement is healthy; 1 starting")

		elapse(startUp - time.Second)
		a.expect("while the replacement starts", fsm.Running, 2)
		elapse(2 * time.Second)
		a.expect("once the replacement is healthy", fsm.Lost, 1)
	})
}

func TestReturningAgentKeepsItsInstance(t *testing.T) {
	inAbsence(t, groupOfOne(), func(a *absence) {
		a.leave(0)
		a.comeBack()
		elapse(time.Minute)
		a.expect("after the return", fsm.Running, 1)
	})
}

// TestDeadMachineIsReplacedAtOnce: no probe delays the replacement, and no grace.
func TestDeadMachineIsReplacedAtOnce(t *testing.T) {
	for name, fault := range map[string]func(*witness){
		"refuses":          func(w *witness) { w.err = errDead },
		"is silent":        func(w *witness) { w.err, w.mute = errors.New("timed out"), true },
		"cannot be probed": func(w *witness) { w.by = "" },
	} {
		t.Run(name, func(t *testing.T) {
			inAbsence(t, groupOfOne(), func(a *absence) {
				a.witness.set(func() { fault(a.witness) })
				a.leave(restartGrace)
				a.expect("once the node is down", fsm.Lost, 1)
			})
		})
	}
}

func TestRestartGrace(t *testing.T) {
	linked := template("app", 0.1)
	linked.Template.Links = []fsm.Link{{Group: "db"}}
	db := fsm.PutGroup{Group: fsm.Group{Name: "db", Template: "app", MaxSize: 1, Service: &fsm.Service{Internal: &fsm.InternalListener{Port: 15432}}}}
	newVersion := template("app", 0.2)
	heartbeats := template("app", 0.1)
	heartbeats.Template.HealthCheck = &fsm.HealthCheck{Type: fsm.CheckTTL}

	for name, test := range map[string]struct {
		setup []fsm.Command
		// during happens 30 s into the grace, and 5 s before the check.
		during func(*absence)
		state  fsm.InstanceState
		active int
	}{
		"it holds":          {groupOfOne(), func(a *absence) { a.expectSentence("to be replaced in 1m27s unless it returns") }, fsm.Running, 1},
		"it expires":        {groupOfOne(), func(*absence) { elapse(restartGrace - 30*time.Second) }, fsm.Running, 2},
		"the agent returns": {groupOfOne(), func(a *absence) { a.comeBack(); elapse(time.Hour) }, fsm.Running, 1},
		"the instance dies": {groupOfOne(), func(a *absence) { a.witness.set(func() { a.witness.err = errDead }) }, fsm.Lost, 1},
		"the leader cannot probe": {
			groupOfOne(), func(a *absence) { a.witness.set(func() { a.witness.by = "" }) }, fsm.Running, 1,
		},
		"the node is drained": {
			groupOfOne(), func(a *absence) { a.must(a.t, fsm.DrainNode{Node: a.instance.Node, Drain: true}) }, fsm.Running, 2,
		},
		"a rollout begins": {
			groupOfOne(), func(a *absence) { a.must(a.t, newVersion, group("web", 1, 1, 1)) }, fsm.Running, 3,
		},
		"the group shrinks": {
			[]fsm.Command{group("web", 2, 1, 2)}, func(a *absence) { a.must(a.t, fsm.SetDesired{Group: "web", To: 1}) }, fsm.Lost, 1,
		},
		"only its node can check it":   {[]fsm.Command{heartbeats, group("web", 1, 1, 1)}, func(*absence) {}, fsm.Lost, 1},
		"links, and no other instance": {[]fsm.Command{db, linked, group("web", 1, 1, 1)}, func(*absence) {}, fsm.Lost, 1},
		"links, and another instance":  {[]fsm.Command{db, linked, group("web", 2, 2, 2)}, func(*absence) {}, fsm.Running, 2},
	} {
		t.Run(name, func(t *testing.T) {
			inAbsence(t, test.setup, func(a *absence) {
				a.leave(restartGrace)
				elapse(30 * time.Second)
				test.during(a)
				elapse(5 * time.Second)
				a.expect("in the end", test.state, test.active)
			})
		})
	}
}

// TestRetainedInstanceClaimsCapacityLikeALostOne: on a full fleet, its replacement displaces another group's surplus.
func TestRetainedInstanceClaimsCapacityLikeALostOne(t *testing.T) {
	inAbsence(t, []fsm.Command{template("app", 16), group("web", 1, 1, 1)}, func(a *absence) {
		a.must(a.t, group("batch", 2, 0, 2))
		elapse(time.Minute)

		a.leave(0)
		elapse(startUp + 5*time.Second)
		a.expect("on a full fleet", fsm.Lost, 1)
	})
}

// The proxies would send the requests of all to the few others.
func TestNoGraceForMostOfAService(t *testing.T) {
	g := group("web", 3, 3, 3)
	g.Group.Service = &fsm.Service{}

	inAbsence(t, []fsm.Command{g}, func(a *absence) {
		a.leave(restartGrace)
		a.expect("while one of three is retained", fsm.Running, 3)

		for _, i := range a.State().InstancesOf("web") {
			if !a.State().IsRetained(i) && i.Node != a.witness.by {
				a.instance = i
			}
		}
		a.leave(restartGrace)
		elapse(time.Second)
		a.expect("while two are", fsm.Running, 5)
	})
}
