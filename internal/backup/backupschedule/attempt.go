package backupschedule

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// filePrefix begins the names of a schedule's files. Names of schedules have no underscore.
func filePrefix(clusterID, schedule string) string {
	return "paceline_" + clusterID + "_" + schedule + "_"
}

// attempt saves the backup that a schedule has as running, and records the outcome. Old backups are deleted
// only after the log has accepted a new file.
func (l *Loop) attempt(ctx context.Context, term uint64, b *fsm.BackupSchedule) {
	id := b.Status.Running.ID
	prefix := filePrefix(l.Cluster.State().ClusterID(), b.Name)

	isRunning := func(now *fsm.BackupSchedule) bool { return now.Status.Running.ID == id }
	outcome, err := supervise(ctx, l, b.Name, b.TimeoutOrDefault(), isRunning, func(ctx context.Context) (fsm.BackupOutcome, error) {
		return l.save(ctx, b, prefix)
	})
	if ctx.Err() != nil {
		return // the next leader records it
	}

	switch {
	case err != nil:
		outcome = fsm.BackupOutcome{Error: err.Error()}
		l.Log.Warn("a scheduled backup has failed", "schedule", b.Name, "error", err)
	case outcome.Incomplete:
		l.Log.Warn("saved an incomplete backup", "schedule", b.Name, "location", outcome.Location, "leftOut", outcome.LeftOut)
	default:
		l.Log.Info("saved a scheduled backup", "schedule", b.Name, "location", outcome.Location, "bytes", outcome.Bytes)
	}

	recorded := l.record(ctx, fsm.EndBackupAttempt{Term: term, Schedule: b.Name, Attempt: id, Outcome: outcome})
	if recorded != nil && err == nil && !recorded.Paused {
		l.applyRetention(ctx, term, recorded, prefix)
	}
}

// record returns the schedule with the outcome in it; nil if that could not be recorded.
func (l *Loop) record(ctx context.Context, end fsm.EndBackupAttempt) *fsm.BackupSchedule {
	for range proposeTries {
		b, err := l.propose(ctx, end)
		if err == nil {
			return b
		}
		if isRefusal(err) || !async.Sleep(ctx, checkEvery) {
			break
		}
	}
	return nil
}

func (l *Loop) save(ctx context.Context, b *fsm.BackupSchedule, prefix string) (outcome fsm.BackupOutcome, err error) {
	target, err := l.Open(ctx, b)
	if err != nil {
		return outcome, err
	}
	if err := target.DeleteUnfinished(ctx, prefix); err != nil { // the credentials may not allow it
		l.Log.Debug("cannot delete unfinished backups", "schedule", b.Name, "error", err)
	}

	write := func(w io.Writer) (err error) {
		outcome, err = l.Save(ctx, w, b.Exclude)
		return err
	}
	verify := func(r io.Reader) error { return checkReadBack(r, outcome) }

	name := prefix + b.Status.Running.FileSuffix()
	err = target.Put(ctx, name, write, verify)
	outcome.Location = target.Location(name)
	return outcome, err
}

// checkReadBack compares a stored file with what was written. Nodes cannot decrypt it.
func checkReadBack(r io.Reader, written fsm.BackupOutcome) error {
	hash := sha256.New()
	size, err := io.Copy(hash, r)
	if err != nil {
		return fmt.Errorf("reading the backup back: %w", err)
	}

	if size != written.Bytes || hex.EncodeToString(hash.Sum(nil)) != written.SHA256 {
		return fmt.Errorf("the %d bytes that were read back differ from the %d that were written", size, written.Bytes)
	}
	return nil
}

func (l *Loop) applyRetention(ctx context.Context, term uint64, b *fsm.BackupSchedule, prefix string) {
	isUnchanged := func(now *fsm.BackupSchedule) bool { return now.Keep <= b.Keep && !now.Paused }
	gone, err := supervise(ctx, l, b.Name, pruneTimeout, isUnchanged, func(ctx context.Context) ([]string, error) {
		target, err := l.Open(ctx, b)
		if err != nil {
			return nil, err
		}
		return l.prune(ctx, target, b, prefix)
	})

	result := fsm.RecordBackupRetention{Term: term, Schedule: b.Name, Gone: gone}
	if err != nil {
		result.Error = err.Error()
		l.Log.Warn("cannot delete old backups", "schedule", b.Name, "error", err)
	}
	_, _ = l.propose(ctx, result) // or the next success finds them gone
}
