package cli

import (
	"context"

	"github.com/pacelinehq/paceline/client"
)

// backupAge is one word for a column: the age of a volume's last good backup, or why it has none.
func (a *app) backupAge(b client.VolumeBackup) string {
	switch {
	case !b.SavedAt.IsZero():
		return a.age(b.SavedAt)
	case b.State == client.BackupUnprotected:
		return "none"
	}
	return dash(b.State)
}

// backupNote says why a volume is unprotected or excluded, or that it was saved empty, or "".
func backupNote(b client.VolumeBackup) string {
	if b.Reason == "" || b.State == client.BackupUnknown {
		return ""
	}
	return b.State + ": " + b.Reason
}

func protectionState(b client.VolumeBackup) string {
	if b.State == client.BackupSaved && b.Empty {
		return "saved empty"
	}
	return b.State
}

// describeLastBackup says when and by what a volume was last saved, or "".
func (a *app) describeLastBackup(b client.VolumeBackup) string {
	switch {
	case b.SavedAt.IsZero():
		return ""
	case b.Schedule == "":
		return a.moment(b.SavedAt) + ", by paceline backup save"
	}
	return a.moment(b.SavedAt) + ", by schedule " + b.Schedule
}

func volumeSummaryView(a *app) view[client.VolumeSummary] {
	type item = client.VolumeSummary
	title := func(v *item) string { return v.Group + "/" + v.Name }
	return view[item]{
		name: title,
		columns: []column[item]{
			{title: "VOLUME", cell: title},
			{title: "NODE", cell: func(v *item) string { return dash(v.Node) }},
			{title: "BACKUP", cell: func(v *item) string { return a.backupAge(v.Backup) }},
			{title: "PROTECTION", cell: func(v *item) string { return protectionState(v.Backup) }},
		},
	}
}

// restoreInstead names the restore of a volume, as an alternative to giving it up.
func (a *app) restoreInstead(v *client.Volume) string {
	offer := "If you have a backup of it"
	switch {
	case v.Backup.Empty:
		offer = "It was empty in its last backup. If you have another one"
	case !v.Backup.SavedAt.IsZero():
		offer = "Its last backup is of " + a.describeLastBackup(v.Backup) + ". To keep that data"
	}
	return offer + ", restore it instead: " + restoreVolumeCommand(v)
}

func restoreVolumeCommand(v *client.Volume) string {
	return "paceline backup restore FILE --only volume/" + v.Group + " --recovery-key-file KEY"
}

// confirmBackup lets a stored backup count as the last one of its volumes. The file is good even if that fails.
func (a *app) confirmBackup(ctx context.Context, c *client.Client, s *client.BackupSummary) {
	if len(s.VolumeIDs) == 0 {
		return
	}

	err := c.ConfirmBackup(ctx, s)
	if err != nil {
		_, _ = printf(a.Err, "note: the backup is saved, but `paceline volume list` will not show it: %v\n", err)
	}
}
