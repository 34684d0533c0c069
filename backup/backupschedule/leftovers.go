package backupschedule

import (
	"context"
	"fmt"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// clearLeftovers deletes the expired files of failed attempts, and returns the leftovers that are gone.
func (l *Loop) clearLeftovers(ctx context.Context, target Target, b *fsm.BackupSchedule, prefix string) (cleared []string, err error) {
	if len(b.Status.Leftovers) == 0 {
		return nil, nil
	}

	listed, err := target.List(ctx, prefix)
	if err != nil {
		return nil, fmt.Errorf("listing the backups: %w", err)
	}

	for _, suffix := range b.Status.Leftovers {
		name := prefix + suffix
		isListed, isExpired := slices.Contains(listed, name), isSuperseded(name, b)
		if isListed && isExpired {
			if err := target.Delete(ctx, name); err != nil {
				return cleared, fmt.Errorf("deleting %s: %w", name, err)
			}
			l.Log.Info("deleted the file of a failed backup", "schedule", b.Name, "location", target.Location(name))
		}

		isAbsent := !isListed && b.Dir == "" // a directory's file may be on the disk of an earlier leader
		if isExpired || isAbsent {
			cleared = append(cleared, suffix)
		}
	}
	return cleared, nil
}

// isSuperseded reports whether the file of a failed attempt would have expired as a good backup, which it may be.
// Names are in the order of their times.
func isSuperseded(name string, b *fsm.BackupSchedule) bool {
	newer := 0
	for _, f := range b.Status.Files {
		if f.Name > name && !f.Manual && !f.Incomplete && !f.Unverified {
			newer++
		}
	}
	return newer >= b.Keep
}
