package scaling_test

import (
	"context"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling"
)

func condition(node string, t fsm.ConditionType, subject string) fsm.RecordConditions {
	return fsm.RecordConditions{Node: node, Incarnation: 1, Term: fsmtest.Term, Conditions: []fsm.NodeCondition{{Type: t, Subject: subject}}}
}

func TestPlaceAvoidsFaultyNodes(t *testing.T) {
	for _, k := range []struct {
		condition fsm.ConditionType
		subject   string
		want      []string
	}{
		{fsm.ConditionDiskFull, "", []string{"n2", "n3", "n2"}},
		{fsm.ConditionDiskStalled, "", []string{"n2", "n3", "n2"}},
		{fsm.ConditionLogNotApplied, "", []string{"n2", "n3", "n2"}},
		{fsm.ConditionDriverDown, "process", []string{"n2", "n3", "n2"}},
		{fsm.ConditionDriverDown, "docker", []string{"n1", "n2", "n3"}},
		{fsm.ConditionStoreDamaged, "", []string{"n1", "n2", "n3"}},
		{fsm.ConditionDiskLow, "", []string{"n2", "n3", "n1"}}, // last, but the group still spreads
	} {
		c := newFleet(t, group("web", 3, 0, 3), condition("n1", k.condition, k.subject))
		if got := placeIn(t, c, "web", 3, nil).Nodes; !slices.Equal(got, k.want) {
			t.Errorf("with %s %s on n1: got %v, want %v", k.condition, k.subject, got, k.want)
		}
	}

	c := newFleet(t, group("web", 1, 0, 1),
		condition("n1", fsm.ConditionDiskFull, ""), condition("n2", fsm.ConditionDiskFull, ""), condition("n3", fsm.ConditionLogNotApplied, ""))
	want := "no node can run it: n1, n2 are out of disk space; n3 does not apply the Raft log"
	if got := placeIn(t, c, "web", 1, nil).Reason; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// withDeafNode runs the leader's loops, and agents of which that of n1 does nothing once deafen is called.
func withDeafNode(t *testing.T, c *cluster) (deafen func()) {
	watcher := scaling.NewLaunchWatcher(c, slog.New(slog.DiscardHandler))
	loops(t, c.reconciler(t, scaling.ReconcilerConfig{}, fsmtest.Term), (&agents{c: c}).run,
		func(ctx context.Context) { _ = watcher.Run(ctx, fsmtest.Term) })

	refuse := func(cmd fsm.Command) error {
		if report, is := cmd.(fsm.ReportInstances); is && report.Node == "n1" {
			return fsm.Errorf(fsm.Unavailable, "node", "n1", "does nothing")
		}
		return nil
	}
	return func() { c.with(func() { c.refuse = refuse }) }
}

func TestPlannedInstanceIsPlacedElsewhere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFleet(t)
		withDeafNode(t, c)()
		c.must(t, group("web", 3, 3, 3))

		elapse(25 * time.Second)
		if states, _, _ := tally(c.State(), "web"); states[fsm.Planned] != 1 || states[fsm.Lost] != 0 {
			t.Fatalf("before the timeout: %v", states)
		}

		elapse(15 * time.Second)
		if states, _, healthy := tally(c.State(), "web"); healthy != 3 || states[fsm.Lost] != 1 {
			t.Errorf("after the timeout: %v", states)
		}
	})
}

func TestPlannedRunIsPlacedElsewhere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFleet(t, group("web", 0, 0, 1), fsm.StartRun{Group: "web", Command: []string{"/bin/true"}},
			fsm.PlaceRun{Group: "web", Run: 1, Term: fsmtest.Term, ID: "r1", Node: "n1"}, condition("n1", fsm.ConditionDiskFull, ""))
		withDeafNode(t, c)()

		elapse(5 * time.Second) // with a condition, it does not wait for the timeout
		r, err := c.State().LookupRun("web", 1)
		must(t, err)
		if r.State != fsm.RunPlanned || r.Node == "n1" {
			t.Errorf("the run is %s on %s", r.State, r.Node)
		}
	})
}

func TestRolloutEndsBesideANodeThatDoesNotApplyTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFleet(t, group("web", 3, 3, 3))
		deafen := withDeafNode(t, c)
		elapse(time.Minute)

		deafen()
		c.must(t, condition("n1", fsm.ConditionLogNotApplied, ""))
		elapse(time.Minute)
		if states, _, _ := tally(c.State(), "web"); len(states) != 1 || states[fsm.Running] != 3 {
			t.Fatalf("a condition has moved running instances: %v", states)
		}

		c.must(t, fsm.RestartGroup{Group: "web"})
		elapse(90 * time.Second)
		states, _, healthy := tally(c.State(), "web")
		if r := c.State().ActiveRollout("web"); r != nil || healthy != 3 || states[fsm.Draining] != 1 {
			t.Errorf("the instances are %v, and the rollout is %+v", states, r)
		}
	})
}
