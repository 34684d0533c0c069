package scaling_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/fsmtest"
	"github.com/pacelinehq/paceline/scaling"
)

func TestScheduledRunWaitsUntilItsDeadline(t *testing.T) {
	for _, c := range []struct {
		name string
		// nodeAfter is when a node joins, and last the time of the last pass.
		nodeAfter, last time.Duration
		state           fsm.RunState
		reason          string
	}{
		{"a node joins in time", 30 * time.Minute, 30 * time.Minute, fsm.RunPlanned, ""},
		{"no node joins", 2 * time.Hour, time.Hour - time.Second, fsm.RunCanceled, "no node could start it by its deadline: "},
		{"its node never claims it", 0, time.Hour + time.Second, fsm.RunCanceled, "no node had started it by its deadline"},
		{"a node joins too late", time.Minute + time.Hour, time.Minute + time.Hour, fsm.RunCanceled, "no node had started it by its deadline"},
	} {
		t.Run(c.name, func(t *testing.T) {
			now := modelTime
			cluster := fsmtest.New()
			cluster.Clock = func() time.Time { return now }
			cluster.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.LevelOperations})
			cluster.Group("web", nil)
			cron := cluster.Must(fsm.PutCron{Cron: fsm.Cron{Group: "web", Name: "task", At: "* * * * *", Command: []string{"/task"}}}).Value.(*fsm.Cron)

			due := now.Add(time.Minute)
			now = due
			cluster.Must(fsm.FireCron{Term: fsmtest.Term, Group: "web", Cron: "task", Revision: cron.Revision, ScheduledAt: due})

			planner := scaling.Planner{Term: fsmtest.Term, NewID: func() string { return "R" }}
			for _, after := range []time.Duration{0, c.last} {
				now = due.Add(after)
				if after == c.nodeAfter {
					cluster.Node(fsm.Node{Name: "n1"})
				}
				for _, command := range planner.Plan(cluster.State(), now).Commands() {
					cluster.Must(command)
				}
			}

			r, _ := cluster.State().LookupRun("web", 1)
			if r.State != c.state || !strings.HasPrefix(r.Reason, c.reason) {
				t.Errorf("the run is %s: %s", r.State, r.Reason)
			}
		})
	}
}
