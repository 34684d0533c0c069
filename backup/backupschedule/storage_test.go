package backupschedule_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

func TestUnverifiedBackupsAreKeptAndDisplaceNoVerifiedOnes(t *testing.T) {
	inWorld(t, func(w *world) {
		w.pass(2*time.Hour+time.Minute, "")
		if status := w.pass(3*time.Hour, "unreadable"); status.Failures != 0 || status.LastSuccess.Unverified != "access denied" {
			t.Errorf("the status is %+v", status)
		}
		w.expect("0100", "0200", "0400", "0500")

		w.pass(2*time.Hour, "")
		w.expect("0600", "0700")
	})
}

func TestTheFileOfADeadLeaderStaysAsLongAsAGoodOne(t *testing.T) {
	inWorld(t, func(w *world) {
		w.pass(time.Hour+time.Minute, "slow read")
		w.stop()
		w.lead("n2")

		w.pass(5*time.Minute, "unreadable")
		w.pass(time.Hour, "")
		w.expect("0100", "0102", "0200")

		w.pass(time.Hour-5*time.Minute, "save") // it leaves no file
		w.pass(2*time.Hour-time.Minute, "")
		if status := w.pass(time.Minute, ""); len(status.Leftovers) != 0 {
			t.Errorf("the status is %+v", status)
		}
		w.expect("0400", "0500")
	})
}

func TestAnUploadOnlyScheduleDeletesNothing(t *testing.T) {
	inWorld(t, func(w *world) {
		w.Must(fsm.PutSecret{Secret: "key", Key: "k", Sealed: []byte{1}})
		w.set("hourly", func(b *fsm.BackupSchedule) {
			b.Dir = ""
			b.S3 = fsm.BackupBucket{Endpoint: "http://127.0.0.1:1", Bucket: "backups", AccessKeyID: "id", Secret: "key", UploadOnly: true}
		})

		if status := w.pass(3*time.Hour+time.Minute, "unreadable"); status.Failures != 0 || status.RetentionError != "" {
			t.Errorf("the status is %+v", status)
		}
		w.expect("0100", "0200", "0300")
	})
}

func TestATargetWithoutProgressFailsBeforeTheTimeout(t *testing.T) {
	inWorld(t, func(w *world) {
		if status := w.pass(time.Hour+30*time.Second, "dead disk"); status.Last.Error != "no response" {
			t.Errorf("the status is %+v", status)
		}
	})
}
