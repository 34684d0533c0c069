package backupschedule

import (
	"context"
	"fmt"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// Expired returns the files that a schedule no longer keeps. files are oldest first. Manual and incomplete
// backups are counted separately, so that they displace no others. The newest complete one that the previous recovery key
// opens stays too, in case the new key was lost.
func Expired(files []fsm.BackupFile, keep int) (names []string) {
	type kind struct{ isManual, isIncomplete bool }

	counts := map[kind]int{}
	hasPreviousKey := false
	for _, f := range slices.Backward(files) {
		k := kind{f.Manual, f.Incomplete}
		counts[k]++
		isPreviousKey := !f.Incomplete && f.RecoveryKey != files[len(files)-1].RecoveryKey

		isKept := counts[k] <= keep || (isPreviousKey && !hasPreviousKey)
		if !isKept {
			names = append(names, f.Name)
		}

		hasPreviousKey = hasPreviousKey || isPreviousKey
	}
	return names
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

	for _, name := range slices.Backward(Expired(present, b.Keep)) {
		if err := target.Delete(ctx, name); err != nil {
			return gone, fmt.Errorf("deleting %s: %w", name, err)
		}
		l.Log.Info("deleted an old backup", "schedule", b.Name, "location", target.Location(name))
		gone = append(gone, name)
	}
	return gone, nil
}
