package diagnosis_test

import (
	"crypto/ed25519"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// series is a fault that repeats once a minute.
type series struct {
	prepare func(*cluster)
	// fail and succeed each let a minute pass, at whose end the attempt ends.
	fail, succeed func(*cluster)
}

func (c *cluster) addCron() {
	c.Group("batch", nil)
	c.Must(fsm.PutCron{Cron: fsm.Cron{Group: "batch", Name: "task", At: "* * * * *", Command: []string{"/task"}}})
}

// beginCronRun lets a minute pass and begins a run, whose ID it returns.
func (c *cluster) beginCronRun() string {
	c.fireCron(0)
	row, _ := c.State().Crons.Get("batch/task")
	run := c.State().LivingCronRuns(row)[0].ID
	id := fmt.Sprint("R", run)
	c.beginRun(run, id)
	return id
}

func cronEnds(exitCode *int) func(*cluster) {
	return func(c *cluster) { c.endRun(c.beginCronRun(), exitCode) }
}

func (c *cluster) addBackupSchedule() {
	c.Must(fsm.CloseCluster{Key: make([]byte, ed25519.PublicKeySize), DataKey: "k"})
	chain, _ := c.State().NewestKey()
	c.Must(fsm.UpdateKeyChain{Replaces: chain.Revision, Recovery: []byte{1}},
		fsm.PutBackupSchedule{Schedule: fsm.BackupSchedule{Name: "often", At: "* * * * *", Dir: "backups"}})
}

func backupEnds(outcome fsm.BackupOutcome, retentionError string) func(*cluster) {
	return func(c *cluster) {
		c.pass(time.Minute)
		b, _ := c.State().BackupSchedules.Get("often")
		started := c.Must(fsm.StartBackupAttempt{Term: fsmtest.Term, Schedule: "often", Revision: b.Revision, Node: "n1", DueAt: c.in.Now})
		attempt := started.Value.(*fsm.BackupSchedule).Status.Running.ID
		c.Must(fsm.EndBackupAttempt{Term: fsmtest.Term, Schedule: "often", Attempt: attempt, Outcome: outcome},
			fsm.RecordBackupRetention{Term: fsmtest.Term, Schedule: "often", Error: retentionError})
	}
}

// replaceFailed lets the newest instance fail, and replaces it.
func replaceFailed(reason string) func(*cluster) {
	return func(c *cluster) {
		c.pass(time.Minute)
		c.fail(fmt.Sprint("web-", c.ids), reason)
		c.launch("n3")
	}
}

func elect(c *cluster) {
	c.pass(55 * time.Second)
	c.in.Cluster.Term++
	c.pass(5 * time.Second)
}

func TestAgeCountsFromTheFirstFailure(t *testing.T) {
	saved := fsm.BackupOutcome{Location: "a"}
	wait := func(c *cluster) { c.pass(time.Minute) }

	for code, s := range map[string]series{
		"cron_failed":             {(*cluster).addCron, cronEnds(new(1)), cronEnds(new(0))},
		"cron_unknown":            {(*cluster).addCron, cronEnds(nil), cronEnds(new(0))},
		"backup_failed":           {(*cluster).addBackupSchedule, backupEnds(fsm.BackupOutcome{Error: "no"}, ""), backupEnds(saved, "")},
		"backup_incomplete":       {(*cluster).addBackupSchedule, backupEnds(fsm.BackupOutcome{Location: "a", Incomplete: true}, ""), backupEnds(saved, "")},
		"backup_unverified":       {(*cluster).addBackupSchedule, backupEnds(fsm.BackupOutcome{Location: "a", Unverified: "no"}, ""), backupEnds(saved, "")},
		"backup_retention_failed": {(*cluster).addBackupSchedule, backupEnds(saved, "no"), backupEnds(saved, "")},
		"crash_loop":              {wait, replaceFailed("exit status 1"), wait},
		"out_of_memory_loop":      {wait, replaceFailed("killed by signal KILL after 1m0s (exceeded its memory limit)"), wait},
		"frequent_elections":      {wait, elect, wait},
	} {
		t.Run(code, func(t *testing.T) {
			c := newCluster(t)
			s.prepare(c)

			for range 2 { // the second series has an age of its own
				first := c.in.Now.Add(time.Minute)
				for range 25 {
					s.fail(c)
				}
				c.expectSince(code, first)

				for range 12 {
					s.succeed(c)
				}
			}
		})
	}
}

func TestAgeOfSkippedStarts(t *testing.T) {
	c := newCluster(t)
	c.addCron()

	for range 2 {
		run := c.beginCronRun()
		first := c.in.Now.Add(time.Minute)
		for range 5 {
			c.fireCron(0)
		}
		c.expectSince("cron_skipped", first)
		c.endRun(run, new(0))
	}
}

func (c *cluster) expectSince(code string, want time.Time) {
	c.t.Helper()
	r := c.diagnose()
	all := slices.Concat(r.Problems, r.Warnings)
	k := slices.IndexFunc(all, func(p client.StatusProblem) bool { return p.Code == code })
	if k < 0 || !all[k].Since.Equal(want) {
		c.t.Fatalf("want %s since %s: %+v", code, want, all)
	}
}
