package backupschedule

import (
	"context"
	"fmt"
	"slices"

	"github.com/pacelinehq/paceline/backup/protection"
	"github.com/pacelinehq/paceline/fsm"
)

// Expired returns the files that a schedule no longer keeps, newest first. files are oldest first. It keeps the newest
// backups, the newest complete ones, and of each volume and keyspace as many good copies as copies asks for. The newest
// complete backup that the previous recovery key opens stays too, in case the new key was lost.
func Expired(files []fsm.BackupFile, keep int, copies map[string]int) (names []string) {
	r := retention{files: files, kept: map[string]bool{}}
	r.keepNewest(keep, func(fsm.BackupFile) bool { return true })
	r.keepNewest(keep, func(f fsm.BackupFile) bool { return !f.Incomplete })
	for data, n := range copies {
		holds := func(f fsm.BackupFile) bool { return protection.Holds(f, data) }
		r.keepNewest(n, holds)
		if !slices.ContainsFunc(files, holds) { // its last copy may be from before files said what they hold
			r.keepNewest(1, func(f fsm.BackupFile) bool { return !f.Incomplete && f.FirstAttempt == 0 })
		}
	}

	// A file that does not say what it holds may have the only copy of anything.
	r.keepNewest(keep, func(f fsm.BackupFile) bool { return !f.Incomplete || f.FirstAttempt == 0 })

	hasPreviousKey := func(f fsm.BackupFile) bool { return !f.Incomplete && f.RecoveryKey != files[len(files)-1].RecoveryKey }
	r.keepLast(hasPreviousKey)
	r.keepLast(func(f fsm.BackupFile) bool { return hasPreviousKey(f) && !f.Unverified })

	for _, f := range slices.Backward(files) {
		if !r.kept[f.Name] {
			names = append(names, f.Name)
		}
	}
	return names
}

// retention collects the files that some rule keeps.
type retention struct {
	files []fsm.BackupFile
	kept  map[string]bool
}

// keepLast keeps the newest file that matches.
func (r retention) keepLast(matches func(fsm.BackupFile) bool) {
	for _, f := range slices.Backward(r.files) {
		if matches(f) {
			r.kept[f.Name] = true
			return
		}
	}
}

// keepNewest keeps the newest n files that match. Manual and scheduled ones are counted separately, and an unverified
// one displaces no verified one.
func (r retention) keepNewest(n int, matches func(fsm.BackupFile) bool) {
	for _, isManual := range []bool{false, true} {
		r.keepOnePerBackup(n, func(f fsm.BackupFile) bool { return f.Manual == isManual && matches(f) })
		r.keepOnePerBackup(n, func(f fsm.BackupFile) bool { return f.Manual == isManual && !f.Unverified && matches(f) })
	}
}

// keepOnePerBackup counts a backup and its retries as one, so that a night of retries displaces no earlier nights. The
// first file that matches stands for them: a backup that was taken before a migration must not give way to a retry after it.
func (r retention) keepOnePerBackup(n int, matches func(fsm.BackupFile) bool) {
	var chosen []fsm.BackupFile
	for _, f := range slices.Backward(r.files) {
		if !matches(f) {
			continue
		}

		if last := len(chosen) - 1; last >= 0 && isRetryOf(chosen[last], f) {
			chosen[last] = f
			continue
		}
		if len(chosen) == n {
			break
		}
		chosen = append(chosen, f)
	}

	for _, f := range chosen {
		r.kept[f.Name] = true
	}
}

// isRetryOf reports whether a later file repeats an earlier one, for the same recovery key.
func isRetryOf(later, earlier fsm.BackupFile) bool {
	return later.FirstAttempt != 0 && later.FirstAttempt == earlier.FirstAttempt && later.RecoveryKey == earlier.RecoveryKey
}

// prune deletes the expired backups of a schedule whose newest one has just been recorded. It returns the files that are gone.
func (l *Loop) prune(ctx context.Context, target Target, b *fsm.BackupSchedule, prefix string) (gone []string, err error) {
	listed, err := target.List(ctx, prefix)
	if err != nil {
		return nil, fmt.Errorf("listing the backups: %w", err)
	}

	files := b.Status.Files
	if newest := files[len(files)-1].Name; !slices.Contains(listed, newest) {
		return nil, fmt.Errorf("the listing lacks %s, which was just saved", newest)
	}

	// Only the files that are there count. The others may be on the disk of an earlier leader.
	var present []fsm.BackupFile
	for _, f := range files {
		if slices.Contains(listed, f.Name) {
			present = append(present, f)
		} else if b.Dir == "" || f.Node == l.Node {
			l.Log.Warn("a backup has disappeared", "schedule", b.Name, "location", target.Location(f.Name))
			gone = append(gone, f.Name)
		}
	}

	expired := Expired(present, b.Keep, protection.Copies(l.Cluster.State(), b))
	for _, name := range slices.Backward(expired) {
		if err := target.Delete(ctx, name); err != nil {
			return gone, fmt.Errorf("deleting %s: %w", name, err)
		}
		l.Log.Info("deleted an old backup", "schedule", b.Name, "location", target.Location(name))
		gone = append(gone, name)
	}
	return gone, nil
}
