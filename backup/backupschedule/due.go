package backupschedule

import (
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/cron/calendar"
)

// A failed backup is retried after firstRetry, and after twice as long each further time.
const (
	firstRetry = time.Minute
	maxRetry   = time.Hour
)

// incompleteRetries are the pauses before the retries of an incomplete backup. They are few, because each dumps or pauses
// all other volumes too, and the cause may last.
var incompleteRetries = []time.Duration{time.Minute, 10 * time.Minute, time.Hour}

// NextStart returns the first time of a schedule that has not been handled, in its time zone. That is in the past while a
// backup is due, and zero if the schedule is paused or cannot be parsed.
func NextStart(b *fsm.BackupSchedule) time.Time {
	times, err := calendar.Parse(b.At, b.TimeZone)
	if err != nil || b.Paused {
		return time.Time{}
	}
	return times.Next(b.Status.ScheduledUntil)
}

// NextRetry returns when a failed or incomplete backup is tried again; zero if it is not.
func NextRetry(b *fsm.BackupSchedule) time.Time {
	if b.Status.Failures == 0 || b.Paused {
		return time.Time{}
	}

	switch last := b.Status.Last; {
	case last.Incomplete && last.EarlierIncomplete >= len(incompleteRetries):
		return time.Time{}
	case last.Incomplete:
		return last.EndedAt.Add(incompleteRetries[last.EarlierIncomplete])
	}

	const maxDoublings = 10
	pause := min(firstRetry<<min(b.Status.Failures-1, maxDoublings), maxRetry)
	if files := b.Status.Files; len(files) > 0 && files[len(files)-1].Incomplete { // earlier nights have added to Failures
		pause = min(pause, firstRetry+max(0, b.Status.Last.EndedAt.Sub(b.Status.ScheduledUntil)))
	}
	return b.Status.Last.EndedAt.Add(pause)
}

// planStart returns the command that starts a schedule's backup, if one is due. Times that were missed are made up by one backup.
func planStart(b *fsm.BackupSchedule, now time.Time) (start fsm.StartBackupAttempt, isDue bool) {
	hasCome := func(t time.Time) bool { return !t.IsZero() && !t.After(now) }

	start = fsm.StartBackupAttempt{Schedule: b.Name, Revision: b.Revision}
	switch next := NextStart(b); {
	case hasCome(next):
		start.DueAt = now
	case !b.Status.RequestedAt.IsZero():
		start.Manual = true
	case hasCome(NextRetry(b)):
		start.Manual = b.Status.Last.Manual
	default:
		return start, false
	}
	return start, true
}
