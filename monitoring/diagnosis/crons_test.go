package diagnosis_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

func (c *cluster) cronRevision() uint64 {
	row, _ := c.State().Crons.Get("batch/task")
	return row.Revision
}

// fireCron lets a minute pass, and starts the cron batch/task.
func (c *cluster) fireCron(missed int) {
	c.pass(time.Minute)
	c.Must(fsm.FireCron{Term: fsmtest.Term, Group: "batch", Cron: "task", Revision: c.cronRevision(), ScheduledAt: c.in.Now, Missed: missed, MissedAt: c.in.Now.Add(-time.Second)})
}

func (c *cluster) beginRun(run int, id string) {
	c.Must(fsm.PlaceRun{Group: "batch", Run: run, Term: fsmtest.Term, ID: id, Node: "n1"},
		fsm.ReportInstances{Node: "n1", NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: id, State: fsm.Starting}}})
}

func (c *cluster) endRun(id string, exitCode *int) {
	c.Must(fsm.ReportInstances{Node: "n1", NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: id, State: fsm.Stopped, ExitCode: exitCode, Reason: "it ended"}}})
}

func TestLifeOfACron(t *testing.T) {
	c := newCluster(t)
	c.Group("batch", nil)
	c.Must(fsm.PutCron{Cron: fsm.Cron{Group: "batch", Name: "task", At: "* * * * *", Command: []string{"/task"}}})
	c.fireCron(0)
	c.beginRun(1, "A")
	c.expect()

	c.fireCron(0)
	contains(t, c.expect("cron_skipped batch/task")[0].Message, "run 1 has not ended")
	contains(t, c.expect("cron_skipped batch/task")[0].Hint, "paceline runs stop batch 1")
	c.endRun("A", new(1))
	contains(t, c.expect("cron_failed batch/task")[0].Hint, "paceline runs logs batch 1")

	c.fireCron(2)
	contains(t, c.expect("cron_missed batch/task")[0].Message, "missed 2 starts up to")
	if !c.diagnose().Unknown("cron_failed", "batch/task") {
		t.Error("the failure would be notified as resolved")
	}

	c.beginRun(2, "B")
	c.endRun("B", nil)
	c.expect("cron_unknown batch/task")

	c.fireCron(0)
	c.beginRun(3, "C")
	c.endRun("C", new(0))
	c.expect("cron_unknown batch/task") // long enough to be notified
	c.pass(9 * time.Minute)
	c.expect()

	c.Must(fsm.RecordCronBlocked{Term: fsmtest.Term, Group: "batch", Cron: "task", Revision: c.cronRevision(), Since: c.in.Now.Add(-time.Hour), Unparsable: true})
	c.expect("cron_blocked batch/task", "cron_unparsable batch/task")
	c.expectHint("cron_blocked", "check the nodes' clocks; if they are right: paceline cron reset batch task")

	c.Must(fsm.DeleteCron{Group: "batch", Cron: "task"})
	c.expect()
}
