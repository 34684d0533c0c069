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
	outcome, err := l.supervise(ctx, b, b.TimeoutOrDefault(), isRunning, func(ctx context.Context, target Target) (fsm.BackupOutcome, error) {
		return l.save(ctx, target, b, prefix)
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
	case outcome.Unverified != "" && !b.S3.UploadOnly:
		l.Log.Warn("saved a backup that cannot be read back", "schedule", b.Name, "location", outcome.Location, "error", outcome.Unverified)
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

func (l *Loop) save(ctx context.Context, target Target, b *fsm.BackupSchedule, prefix string) (outcome fsm.BackupOutcome, err error) {
	if err := target.DeleteUnfinished(ctx, prefix); err != nil { // the credentials may not allow it
		l.Log.Debug("cannot delete unfinished backups", "schedule", b.Name, "error", err)
	}

	write := func(w io.Writer) (err error) {
		outcome, err = l.Save(ctx, w, b.Exclude)
		return err
	}
	verify := func(r io.Reader) error { return checkReadBack(r, outcome) }

	name := prefix + b.Status.Running.FileSuffix()
	unverified, err := target.Put(ctx, name, write, verify)
	outcome.Location, outcome.Unverified = target.Location(name), unverified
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
	result, err := l.supervise(ctx, b, pruneTimeout, isUnchanged, func(ctx context.Context, target Target) (r fsm.RecordBackupRetention, err error) {
		if b.S3.UploadOnly {
			return r, nil
		}

		r.Gone, err = l.prune(ctx, target, b, prefix)
		if err == nil {
			r.Cleared, err = l.clearLeftovers(ctx, target, b, prefix)
		}
		return r, err
	})

	result.Term, result.Schedule = term, b.Name
	if err != nil {
		result.Error = err.Error()
		l.Log.Warn("cannot delete old backups", "schedule", b.Name, "error", err)
	}
	_, _ = l.propose(ctx, result) // or the next success finds them gone
}
