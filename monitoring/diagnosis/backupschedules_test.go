package diagnosis_test

import (
	"bytes"
	"crypto/ed25519"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

func TestLifeOfABackupSchedule(t *testing.T) {
	c := newCluster(t)
	c.Must(fsm.CloseCluster{Key: make([]byte, ed25519.PublicKeySize), DataKey: "k"})
	chain, _ := c.State().NewestKey()
	schedule := fsm.BackupSchedule{Name: "often", At: "* * * * *", Dir: "backups"}
	c.Must(fsm.UpdateKeyChain{Replaces: chain.Revision, Recovery: []byte{1}}, fsm.PutBackupSchedule{Schedule: schedule})

	attempt := func(outcome fsm.BackupOutcome) {
		b, _ := c.State().BackupSchedules.Get("often")
		started := c.Must(fsm.StartBackupAttempt{Term: fsmtest.Term, Schedule: "often", Revision: b.Revision, Node: "n1", DueAt: c.in.Now})
		c.Must(fsm.EndBackupAttempt{Term: fsmtest.Term, Schedule: "often", Attempt: started.Value.(*fsm.BackupSchedule).Status.Running.ID, Outcome: outcome})
	}

	attempt(fsm.BackupOutcome{Location: "a"})
	c.pass(10 * time.Minute)
	c.expect()
	c.pass(10 * time.Minute)
	c.expect("backup_overdue often")

	attempt(fsm.BackupOutcome{Error: "row 1: alice"})
	if p := c.expect("backup_failed often")[0]; strings.Contains(p.Message+p.Hint, "alice") {
		t.Errorf("viewers see the error: %+v", p)
	}

	attempt(fsm.BackupOutcome{Location: "b", Incomplete: true})
	c.expect("backup_incomplete often")

	attempt(fsm.BackupOutcome{Location: "u", Unverified: "access denied"})
	c.expect("backup_unverified often")

	attempt(fsm.BackupOutcome{Location: "c"})
	c.Must(fsm.RecordBackupRetention{Term: fsmtest.Term, Schedule: "often", Error: "access denied"})
	c.expect("backup_retention_failed often")

	chain, _ = c.State().NewestKey()
	c.Must(fsm.RenewClusterKey{Before: chain.Public, Public: bytes.Repeat([]byte{1}, ed25519.PublicKeySize), DataKey: "k", Reset: true})
	c.expect("backup_key_missing often", "backup_retention_failed often")

	schedule.Paused = true
	c.Must(fsm.PutBackupSchedule{Schedule: schedule})
	c.pass(time.Hour)
	c.expect("backup_paused often")
}
