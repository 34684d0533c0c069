// Package protection says how well the backups of a cluster protect each of its volumes. The API, the metrics, the
// diagnosis and the retention of schedules all ask it, so they agree. It is pure.
//
// Data is identified by the ID of its volume. So volumes that a restore or an abandon has created have no backup yet,
// and a revert brings back those of the earlier ones. ADR 73 has the reasons.
package protection

import (
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// unscheduledLifetime is how long a backup protects a volume that no schedule saves.
const unscheduledLifetime = 7 * 24 * time.Hour

// EmptyHint is the remedy for a volume whose files were saved without data.
const EmptyHint = "if it should have data, its program may keep that in memory: have it write to disk at once, or give it --backup-dump and --backup-restore"

// Of returns how a volume is protected; the zero value if it has no data yet.
func Of(s *fsm.State, vs *fsm.VolumeSet, v fsm.Volume, now time.Time) client.VolumeBackup {
	if !v.MayHaveData() || (v.Attached && vs.Loading != "") {
		return client.VolumeBackup{}
	}

	b := lastBackup(s, v)
	if reason := exclusionOf(s, vs.Group, v); reason != "" {
		b.State, b.Reason = client.BackupExcluded, reason
		return b
	}

	schedule, newest := activeSchedule(s, vs.Group)
	isUnrecorded := b.SavedAt.IsZero() && newest.Name != "" && newest.FirstAttempt == 0

	b.State, b.Hint = client.BackupUnprotected, saveHint(schedule, vs.Group)
	switch {
	case s.BackupMethodOf(vs.Group) == "":
		b.Reason, b.Hint = "its group has no backup commands, and its files are not backed up", methodHint(vs.Group)
	case isUnrecorded:
		b.State, b.Reason, b.Hint = client.BackupUnknown, "backups record their volumes from feature level 12 on", ""
	case b.SavedAt.IsZero():
		b.Reason = "it is in no backup yet"
	case b.SavedAt.Before(newest.StartedAt):
		b.Reason = "the newest backup of schedule " + schedule + " has no good copy of it"
		b.Hint = "see why: paceline backup schedule show " + schedule
	case schedule == "" && now.Sub(b.SavedAt) > unscheduledLifetime:
		b.Reason = "no schedule saves it, and its last backup is more than 7 days old"
	case b.Empty:
		b.State, b.Reason, b.Hint = client.BackupSaved, "it was empty in its last backup", EmptyHint
	default:
		b.State, b.Hint = client.BackupSaved, ""
	}
	return b
}

// lastBackup finds the newest backup of a volume. Of a schedule, only the files count that it still has.
func lastBackup(s *fsm.State, v fsm.Volume) client.VolumeBackup {
	last := client.VolumeBackup{SavedAt: v.SavedAt, Empty: v.SavedEmpty}
	for name, b := range s.BackupSchedules.All() {
		for _, f := range slices.Backward(b.Status.Files) {
			mayBeLost := b.Dir != "" && !s.Nodes.Has(f.Node) // the directory may have been on that node's disk
			if mayBeLost || !Holds(f, v.ID) {
				continue
			}

			if f.StartedAt.After(last.SavedAt) {
				last.SavedAt, last.Schedule = f.StartedAt, name
				last.Empty = Holds(f, emptyPrefix+v.ID)
			}
			break
		}
	}
	return last
}

// exclusionOf says why a volume is in no backups on purpose, or "".
func exclusionOf(s *fsm.State, group string, v fsm.Volume) string {
	g, exists := s.Groups.Get(group)
	switch {
	case !exists || g.Deleting || !v.Attached:
		return "no group mounts it"
	case s.BackupMethodOf(group) == fsm.BackupExcluded:
		return "its group has turned backups off"
	case s.BackupSchedules.Len() == 0:
		return ""
	}

	for _, b := range s.BackupSchedules.All() {
		if !excludes(b, group) {
			return ""
		}
	}
	return "every backup schedule excludes it"
}

func excludes(b *fsm.BackupSchedule, group string) bool {
	return slices.Contains(b.Exclude, volumePrefix+group)
}

// activeSchedule returns, of the schedules that save a group, the one with the newest backup, and that backup. Both may be zero.
func activeSchedule(s *fsm.State, group string) (schedule string, newest fsm.BackupFile) {
	for name, b := range s.BackupSchedules.All() {
		if b.Paused || excludes(b, group) {
			continue
		}

		last := newestBackup(b.Status.Files)
		if newest.Name == "" || last.StartedAt.After(newest.StartedAt) {
			schedule, newest = name, last
		}
	}
	return schedule, newest
}

// newestBackup returns the first file of the newest backup and its retries; zero if there is none.
func newestBackup(files []fsm.BackupFile) fsm.BackupFile {
	if len(files) == 0 {
		return fsm.BackupFile{}
	}

	attempt := files[len(files)-1].FirstAttempt
	return files[slices.IndexFunc(files, func(f fsm.BackupFile) bool { return f.FirstAttempt == attempt })]
}

func saveHint(schedule, group string) string {
	if schedule != "" {
		return "wait for the next backup, or save one now: paceline backup schedule run " + schedule
	}
	return "schedule backups: paceline backup schedule set --help; or, if the data needs none: paceline group update " + group + " --backup none"
}

func methodHint(group string) string {
	return "back up its files: paceline group update " + group + " --backup files; or, if the data needs none, use --backup none"
}

// The beginnings of the names of parts, as users exclude them.
const (
	keyspacePrefix = "keyspace/"
	volumePrefix   = "volume/"
)

// emptyPrefix, before the ID of a volume in [fsm.BackupFile.Holds], says that its copy has no data.
const emptyPrefix = "empty/"

// List returns the [fsm.BackupOutcome.Holds] of a backup.
func List(summary *client.BackupSummary) string {
	data := slices.Clone(summary.VolumeIDs)
	for _, id := range summary.EmptyVolumeIDs {
		data = append(data, emptyPrefix+id)
	}
	for _, part := range summary.Parts {
		if strings.HasPrefix(part.Name, keyspacePrefix) {
			data = append(data, part.Name)
		}
	}
	return strings.Join(data, ",")
}

// Holds reports whether a file has a good copy of some data: a volume's ID, or keyspace/NAME.
func Holds(f fsm.BackupFile, data string) bool {
	return slices.Contains(strings.Split(f.Holds, ","), data)
}

// Copies returns how many good copies a schedule keeps of each volume and keyspace, named as for [Holds]. What the
// cluster still has but the schedule no longer saves, such as an abandoned volume, keeps its last one.
func Copies(s *fsm.State, b *fsm.BackupSchedule) map[string]int {
	copies := map[string]int{}
	want := func(data string, isSaved bool) {
		copies[data] = 1
		if isSaved {
			copies[data] = b.Keep
		}
	}

	for name, k := range s.Keyspaces.All() {
		if k.IsStored() {
			want(keyspacePrefix+name, !slices.Contains(b.Exclude, keyspacePrefix+name))
		}
	}
	for group, vs := range s.VolumeSets.All() {
		for _, c := range vs.Copies { // first, because a move leaves a copy with the volume's own ID
			want(c.ID, false)
		}

		method := s.BackupMethodOf(group)
		isSaved := method != "" && method != fsm.BackupExcluded && !excludes(b, group)
		for _, v := range vs.Volumes {
			want(v.ID, isSaved && v.Attached)
		}
	}
	return copies
}
