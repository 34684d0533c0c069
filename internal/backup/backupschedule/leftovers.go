package backupschedule

import (
	"context"
	"fmt"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// clearLeftovers deletes the files that failed attempts have left, and returns the leftovers that are gone. Such a file may
// be a good backup, so it stays until a newer one is complete and verified.
func (l *Loop) clearLeftovers(ctx context.Context, target Target, b *fsm.BackupSchedule, prefix string) (cleared []string, err error) {
	if newest := b.Status.Last; len(b.Status.Leftovers) == 0 || newest.Incomplete || newest.Unverified != "" {
		return nil, nil
	}

	listed, err := target.List(ctx, prefix)
	if err != nil {
		return nil, fmt.Errorf("listing the backups: %w", err)
	}

	for _, suffix := range b.Status.Leftovers {
		name := prefix + suffix
		isListed := slices.Contains(listed, name)
		if isListed {
			if err := target.Delete(ctx, name); err != nil {
				return cleared, fmt.Errorf("deleting %s: %w", name, err)
			}
			l.Log.Info("deleted the file of a failed backup", "schedule", b.Name, "location", target.Location(name))
		}

		if isListed || b.Dir == "" { // a directory's file may be on the disk of an earlier leader
			cleared = append(cleared, suffix)
		}
	}
	return cleared, nil
}
