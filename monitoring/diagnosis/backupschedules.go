package diagnosis

import (
	"slices"
	"time"

	"github.com/pacelinehq/paceline/backup/backupschedule"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// backupGrace is how late a backup may start, or end after its timeout.
const backupGrace = 15 * time.Minute

// showSchedule refers to the details. Viewers get findings too, so those leave out errors, which may quote a dump's output.
func showSchedule(b *fsm.BackupSchedule) string {
	return "see why: paceline backup schedule show " + b.Name
}

func newestBackup(b *fsm.BackupSchedule) string {
	if b.Status.LastSuccess.ID == 0 {
		return "it has saved no complete backup in this cluster yet"
	}
	return "its newest complete backup is of " + utcMinute(b.Status.LastSuccess.StartedAt)
}

// backupKeyMissing reports a schedule whose next backup will fail, as after a reset of the cluster's access.
func backupKeyMissing(d *diagnosis) {
	for name, b := range d.State.BackupSchedules.All() {
		if !b.Paused && d.State.RecoveryKeyID() == "" {
			d.report(name, time.Time{}, "create one, and keep the old key for the old backups: paceline cluster recovery-key new-recovery.key",
				"backup schedule %s cannot save backups, because the cluster has no recovery key", name)
		}
	}
}

func backupFailed(d *diagnosis) {
	for name, b := range d.State.BackupSchedules.All() {
		if b.Status.Failures > 0 && !b.Status.Last.Incomplete && !b.Paused {
			since := earliest(b.Status.FirstFailureAt, b.Status.Last.EndedAt)
			d.report(name, since, showSchedule(b), "backup schedule %s has failed %s, last on node %s; %s",
				name, format.Count(b.Status.Failures, "time"), b.Status.Last.Node, newestBackup(b))
		}
	}
}

func backupOverdue(d *diagnosis) {
	for name, b := range d.State.BackupSchedules.All() {
		if b.Paused {
			continue
		}

		due := backupschedule.NextStart(b)
		running := b.Status.Running
		switch {
		case due.IsZero():
			d.report(name, time.Time{}, "set its times again: paceline backup schedule set --help",
				"backup schedule %s has an expression or a time zone that node %s cannot parse; %s", name, d.Node, newestBackup(b))
		case running.ID != 0 && d.Now.Sub(running.StartedAt) > b.TimeoutOrDefault()+backupGrace:
			d.report(name, running.StartedAt, "see the log of node "+running.Node,
				"backup schedule %s has not finished the backup of %s; %s", name, utcMinute(running.StartedAt), newestBackup(b))
		case d.Now.Sub(due) > backupGrace:
			d.report(name, due, "backups need a leader, and run one at a time; see: paceline backup schedule list",
				"backup schedule %s has not started the backup of %s; %s", name, utcMinute(due), newestBackup(b))
		}
	}
}

func backupIncomplete(d *diagnosis) {
	for name, b := range d.State.BackupSchedules.All() {
		newest := b.Status.Last
		if newest.Error != "" {
			newest = b.Status.LastSuccess
		}

		if newest.Incomplete && !b.Paused {
			since := earliest(b.Status.FirstFailureAt, newest.EndedAt)
			d.report(name, since, showSchedule(b), "the newest backup of schedule %s lacks data that it should hold", name)
		}
	}
}

func backupRetentionFailed(d *diagnosis) {
	for name, b := range d.State.BackupSchedules.All() {
		if b.Status.RetentionError != "" && !b.Paused {
			since := earliest(b.Status.FirstRetentionErrorAt, b.Status.LastSuccess.EndedAt)
			d.report(name, since, showSchedule(b), "backup schedule %s cannot delete its old backups", name)
		}
	}
}

func backupUnverified(d *diagnosis) {
	for name, b := range d.State.BackupSchedules.All() {
		if newest := b.Status.LastSuccess; newest.Unverified != "" && !b.S3.UploadOnly && !b.Paused {
			d.report(name, unverifiedSince(b), showSchedule(b), "the newest backup of schedule %s was stored, but could not be read back", name)
		}
	}
}

// unverifiedSince returns the time of the first in the newest series of backups that were not read back.
func unverifiedSince(b *fsm.BackupSchedule) time.Time {
	since := b.Status.LastSuccess.EndedAt
	for _, f := range slices.Backward(b.Status.Files) {
		if !f.Unverified {
			break
		}
		since = earliest(since, f.StartedAt)
	}
	return since
}

func backupPaused(d *diagnosis) {
	for name, b := range d.State.BackupSchedules.All() {
		if b.Paused {
			d.report(name, b.Status.ScheduledUntil, "to resume it: paceline backup schedule set "+name+" --paused=false",
				"backup schedule %s is paused; %s", name, newestBackup(b))
		}
	}
}
