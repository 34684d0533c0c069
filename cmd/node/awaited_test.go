package node_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
	"github.com/pacelinehq/paceline/scaling"
)

// The diagnosis reads from the planner's words that a rollout waits for a protected instance.
func TestDiagnosisKnowsWhatThePlannerWaitsFor(t *testing.T) {
	for _, length := range []time.Duration{time.Hour, 0} {
		now, ids := time.Date(2100, 1, 2, 12, 0, 0, 0, time.UTC), 0
		c := fsmtest.New()
		c.Clock = func() time.Time { return now }
		c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
		c.Node(fsm.Node{Name: "n1"})
		c.Group("jobs", nil)

		planner := scaling.Planner{Term: fsmtest.Term, NewID: func() string {
			ids++
			return fmt.Sprint("jobs-", ids)
		}}
		holdersAfter := func(passes int) []string {
			for range passes {
				for _, cmd := range planner.Plan(c.State(), now).Commands() {
					c.Must(cmd)
				}
				followPlan(c)
				now = now.Add(time.Minute)
			}

			g, _ := c.State().Groups.Get("jobs")
			return diagnosis.HoldingUp(c.State(), g, now)
		}

		c.Must(fsm.SetDesired{Group: "jobs", To: 2})
		holdersAfter(3)
		c.Must(fsm.ProtectInstance{Instance: "jobs-1", Protect: true, For: fsm.Duration(length)}, fsm.RestartGroup{Group: "jobs"})
		if got := holdersAfter(1); got != nil {
			t.Errorf("protected for %v: %q hold up a rollout that has yet to replace them", length, got)
		}
		if got := holdersAfter(10); !slices.Equal(got, []string{"jobs-1"}) {
			t.Errorf("protected for %v: %q hold up the rollout", length, got)
		}
	}
}

// followPlan starts the planned instances, and stops those that drain.
func followPlan(c *fsmtest.Cluster) {
	for id, i := range c.State().Instances.All() {
		switch i.State {
		case fsm.Planned:
			c.Report(id, fsm.Starting, "")
			c.Report(id, fsm.Running, fsm.Healthy)
		case fsm.Draining:
			c.Report(id, fsm.Stopping, "")
			c.Report(id, fsm.Stopped, "")
		}
	}
}
