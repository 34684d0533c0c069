package fsm

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"
)

// BackupStatus is what the cluster has recorded about a backup schedule.
type BackupStatus struct {
	// ScheduledUntil is the time up to which the schedule's times have been handled.
	ScheduledUntil time.Time `json:"scheduledUntil,omitzero"`
	// RequestedAt is when a user asked for a backup that has not started yet.
	RequestedAt time.Time `json:"requestedAt,omitzero"`
	// Running is the attempt that is under way.
	Running BackupAttempt `json:"running,omitzero"`
	// Last is the newest attempt that has ended.
	Last BackupAttempt `json:"last,omitzero"`
	// LastSuccess is the newest attempt that saved a complete backup; below feature level 12, any backup.
	LastSuccess BackupAttempt `json:"lastSuccess,omitzero"`
	// Failures is the number of attempts since then that have failed, or have saved an incomplete backup.
	Failures int `json:"failures,omitempty"`
	// FirstFailureAt is when the first attempt that Failures counts ended; omitted below feature level 12.
	FirstFailureAt time.Time `json:"firstFailureAt,omitzero"`
	// Files are the saved backups that have not been deleted, oldest first.
	Files []BackupFile `json:"files,omitempty"`
	// Leftovers are the ends of the names of files that failed attempts may have left. Only they and Files are ever deleted.
	Leftovers []string `json:"leftovers,omitempty"`
	// RetentionError is why old backups could not be deleted after the last success.
	RetentionError string `json:"retentionError,omitempty"`
	// FirstRetentionErrorAt is when deleting old backups began to fail; omitted below feature level 12.
	FirstRetentionErrorAt time.Time `json:"firstRetentionErrorAt,omitzero"`
}

// BackupFile is a backup that a schedule has saved.
type BackupFile struct {
	Name string `json:"name"`
	// Node is the node that saved it.
	Node string `json:"node"`
	// Bytes is the size of the file.
	Bytes int64 `json:"bytes"`
	// Manual is true if a user requested it.
	Manual bool `json:"manual,omitempty"`
	// Incomplete is true if it lacks data that it should hold.
	Incomplete bool `json:"incomplete,omitempty"`
	// RecoveryKey identifies the recovery key that opens it.
	RecoveryKey string `json:"recoveryKey,omitempty"`
	// Unverified is true if it was not read back.
	Unverified bool `json:"unverified,omitempty"`
	// FirstAttempt is shared by a backup and its retries. It is omitted, like StartedAt and Holds, for a file from below
	// feature level 12.
	FirstAttempt uint64 `json:"firstAttempt,omitempty"`
	// StartedAt is when its attempt started.
	StartedAt time.Time `json:"startedAt,omitzero"`
	// Holds lists the data of which it has a good copy, separated by commas: the IDs of volumes, and keyspace/NAME.
	// A volume that had no data is also listed as empty/ID.
	Holds string `json:"holds,omitempty"`
}

// RecoveryKeyID returns a short fingerprint of the recovery key's public half; "" if the cluster has none.
func (s *State) RecoveryKeyID() string {
	chain, has := s.NewestKey()
	if !has || len(chain.Recovery) == 0 {
		return ""
	}

	sum := sha256.Sum256(chain.Recovery)
	return hex.EncodeToString(sum[:4])
}

// BackupAttempt is one attempt of a schedule to save a backup.
type BackupAttempt struct {
	// ID is the revision at which the attempt started.
	ID uint64 `json:"id"`
	// FirstAttempt is the ID of the attempt that a retry goes back to, and otherwise its own; omitted below feature level 12.
	FirstAttempt uint64 `json:"firstAttempt,omitempty"`
	// EarlierIncomplete is how many attempts with that FirstAttempt have saved an incomplete backup before this one.
	EarlierIncomplete int `json:"earlierIncomplete,omitempty"`
	// Node is the node that saved the backup. If the target is a directory, the file is on that node.
	Node string `json:"node"`
	// Manual is true if a user requested the backup.
	Manual bool `json:"manual,omitempty"`
	// RecoveryKey identifies the recovery key that the cluster had when the attempt started.
	RecoveryKey string `json:"recoveryKey,omitempty"`
	// StartedAt is when the attempt started.
	StartedAt time.Time `json:"startedAt"`
	// EndedAt is when it ended; omitted while it runs.
	EndedAt time.Time `json:"endedAt,omitzero"`
	BackupOutcome
}

// FileSuffix returns the end of the name of the attempt's file.
func (a BackupAttempt) FileSuffix() string {
	return fmt.Sprintf("%s_%d.backup", a.StartedAt.UTC().Format("20060102T150405Z"), a.ID)
}

// isTracked reports whether the attempt started at [LevelSafeguards] or later, and so ends by the rules of that level.
func (a BackupAttempt) isTracked() bool { return a.FirstAttempt != 0 }

// BackupOutcome is how an attempt to save a backup ended.
type BackupOutcome struct {
	// Error is why the attempt saved no backup; omitted if it saved one.
	Error string `json:"error,omitempty"`
	// Location is the path of the file, or the s3:// URL of the object.
	Location string `json:"location,omitempty"`
	// Bytes is the size of the file.
	Bytes int64 `json:"bytes,omitempty"`
	// SHA256 is the file's checksum. Unless Unverified is set, it matched when the file was read back.
	SHA256 string `json:"sha256,omitempty"`
	// LeftOut names what the backup does not hold, such as volumes without a dump command.
	LeftOut string `json:"leftOut,omitempty"`
	// Incomplete is true if some of that should have been saved, such as the dump of a database that was not running.
	Incomplete bool `json:"incomplete,omitempty"`
	// Holds lists the data of which the backup has a good copy, separated by commas: the IDs of volumes, and keyspace/NAME.
	// A volume that had no data is also listed as empty/ID.
	Holds string `json:"holds,omitempty"`
	// Unverified is why the stored file was not read back; omitted if it was.
	Unverified string `json:"unverified,omitempty"`
}

const (
	// maxBackupText bounds the texts of an outcome.
	maxBackupText = 2048
	// maxBackupFiles bounds [BackupStatus.Files]. Older files are forgotten, and so stay where they are.
	maxBackupFiles = 3 * maxBackupsKept
	// maxBackupHolds bounds the sum of their [BackupFile.Holds] in the same way.
	maxBackupHolds = 2 << 20
	// maxBackupLeftovers bounds [BackupStatus.Leftovers].
	maxBackupLeftovers = 200
)

// count makes the last attempt a success or a failure. An incomplete backup is a failure whose file is kept.
func (s *BackupStatus) count() {
	hasFile := s.Last.Error == ""
	if hasFile {
		s.addFile(s.Last)
	}

	if !hasFile || (s.Last.Incomplete && s.Last.isTracked()) {
		s.Failures++
		return
	}
	s.LastSuccess = s.Last
	s.Failures = 0
}

func (s *BackupStatus) addFile(a BackupAttempt) {
	name := a.Location[strings.LastIndexByte(a.Location, '/')+1:]
	file := BackupFile{
		Name: name, Node: a.Node, Bytes: a.Bytes, Manual: a.Manual, Incomplete: a.Incomplete, RecoveryKey: a.RecoveryKey, Unverified: a.Unverified != "",
	}
	if a.isTracked() {
		file.FirstAttempt, file.StartedAt, file.Holds = a.FirstAttempt, a.StartedAt, a.Holds
	}

	kept := s.Files[max(0, len(s.Files)+1-maxBackupFiles):]
	holds := len(file.Holds)
	for k, f := range slices.Backward(kept) {
		holds += len(f.Holds)
		if holds > maxBackupHolds {
			kept = kept[k+1:]
			break
		}
	}
	s.Files = append(slices.Clip(kept), file)
}

// end moves the running attempt to Last.
func (s *BackupStatus) end(now time.Time, outcome BackupOutcome) {
	s.Last = s.Running
	s.Last.EndedAt = now
	s.Last.BackupOutcome = outcome
	s.Running = BackupAttempt{}

	if outcome.Error != "" && s.Last.isTracked() {
		kept := s.Leftovers[max(0, len(s.Leftovers)+1-maxBackupLeftovers):]
		s.Leftovers = append(slices.Clip(kept), s.Last.FileSuffix())
	}
}

// cancel drops a request, and ends the running attempt without counting it as a failure.
func (s *BackupStatus) cancel(now time.Time) {
	s.RequestedAt = time.Time{}
	if s.Running.ID != 0 {
		s.end(now, BackupOutcome{Error: "canceled, because the schedule was changed"})
	}
}

// RequestBackup has a schedule save a backup now, even if it is paused.
type RequestBackup struct {
	Schedule string `json:"schedule"`
}

// Name implements [Command].
func (RequestBackup) Name() string { return "RequestBackup" }

// Apply implements [Command]; its value is the [*BackupSchedule]. The attempt will have an ID above that row's revision.
func (c RequestBackup) Apply(tx *Tx) (any, error) {
	b, err := tx.BackupSchedules.Lookup(c.Schedule)
	if err := cmp.Or(tx.requireBackupAdmin(c.Schedule), err); err != nil {
		return nil, err
	}
	return tx.edit(&tx.State.BackupSchedules, b, func(b *BackupSchedule) { b.Status.RequestedAt = tx.Meta.Time }), nil
}

// StartBackupAttempt records that the leader starts to save a backup.
type StartBackupAttempt struct {
	Term     uint64 `json:"term"`
	Schedule string `json:"schedule"`
	// Revision is that of the schedule when the backup was found due.
	Revision uint64 `json:"revision"`
	Node     string `json:"node"`
	// DueAt is the time of the schedule that the backup is for; zero for a retry or a request.
	DueAt time.Time `json:"dueAt,omitzero"`
	// Manual is set for a request, and for its retries.
	Manual bool `json:"manual,omitempty"`
}

// Name implements [Command].
func (StartBackupAttempt) Name() string { return "StartBackupAttempt" }

// Apply implements [Command]; its value is the [*BackupSchedule].
func (c StartBackupAttempt) Apply(tx *Tx) (any, error) {
	b, err := tx.BackupSchedules.Lookup(c.Schedule)
	if err := cmp.Or(tx.fence(nounBackupSchedule, c.Schedule, c.Term), err); err != nil {
		return nil, err
	}
	if b.Revision != c.Revision || b.Status.Running.ID != 0 {
		return nil, Errorf(Conflict, nounBackupSchedule, b.Name, "has changed, or is saving a backup")
	}

	attempt := BackupAttempt{ID: tx.State.revision + 1, Node: c.Node, Manual: c.Manual, RecoveryKey: tx.RecoveryKeyID(), StartedAt: tx.Meta.Time}
	if tx.Level() >= LevelSafeguards {
		attempt.FirstAttempt = attempt.ID
	}

	isRetry := c.DueAt.IsZero() && b.Status.RequestedAt.IsZero()
	if last := b.Status.Last; isRetry && last.isTracked() {
		attempt.FirstAttempt, attempt.EarlierIncomplete = last.FirstAttempt, last.EarlierIncomplete
		if last.Incomplete {
			attempt.EarlierIncomplete++
		}
	}

	return tx.edit(&tx.State.BackupSchedules, b, func(b *BackupSchedule) {
		b.Status.Running = attempt
		b.Status.RequestedAt = time.Time{}
		if !c.DueAt.IsZero() {
			b.Status.ScheduledUntil = later(tx.Meta.Time, c.DueAt.UTC())
		}
	}), nil
}

// EndBackupAttempt records the outcome of the running attempt.
type EndBackupAttempt struct {
	Term     uint64        `json:"term"`
	Schedule string        `json:"schedule"`
	Attempt  uint64        `json:"attempt"`
	Outcome  BackupOutcome `json:"outcome"`
}

// Name implements [Command].
func (EndBackupAttempt) Name() string { return "EndBackupAttempt" }

// Apply implements [Command]; its value is the [*BackupSchedule]. It can be repeated.
func (c EndBackupAttempt) Apply(tx *Tx) (any, error) {
	b, err := tx.BackupSchedules.Lookup(c.Schedule)
	if err := cmp.Or(tx.fence(nounBackupSchedule, c.Schedule, c.Term), err); err != nil {
		return nil, err
	}

	outcome := c.Outcome
	outcome.Error = boundedText(outcome.Error, maxBackupText)
	outcome.LeftOut = boundedText(outcome.LeftOut, maxBackupText)
	outcome.Unverified = boundedText(outcome.Unverified, maxBackupText)
	if b.Status.Last.ID == c.Attempt && b.Status.Last.BackupOutcome == outcome {
		return b, nil
	}
	if c.Attempt == 0 || b.Status.Running.ID != c.Attempt {
		return nil, Errorf(Conflict, nounBackupSchedule, b.Name, "is not running attempt %d", c.Attempt)
	}

	return tx.edit(&tx.State.BackupSchedules, b, func(b *BackupSchedule) {
		b.Status.end(tx.Meta.Time, outcome)
		b.Status.count()
		if tx.Level() >= LevelSafeguards {
			b.Status.FirstFailureAt = onset(b.Status.FirstFailureAt, b.Status.Failures > 0, tx.Meta.Time)
		}
	}), nil
}

// RecordBackupRetention records which backups are gone, and why others could not be deleted.
type RecordBackupRetention struct {
	Term     uint64   `json:"term"`
	Schedule string   `json:"schedule"`
	Gone     []string `json:"gone,omitempty"`
	Error    string   `json:"error,omitempty"`
	// Cleared are the [BackupStatus.Leftovers] that are gone. It is used from [LevelSafeguards] on.
	Cleared []string `json:"cleared,omitempty"`
}

// Name implements [Command].
func (RecordBackupRetention) Name() string { return "RecordBackupRetention" }

// Apply implements [Command]; it has no value.
func (c RecordBackupRetention) Apply(tx *Tx) (any, error) {
	b, err := tx.BackupSchedules.Lookup(c.Schedule)
	if err := cmp.Or(tx.fence(nounBackupSchedule, c.Schedule, c.Term), err); err != nil {
		return nil, err
	}

	tx.edit(&tx.State.BackupSchedules, b, func(b *BackupSchedule) {
		b.Status.Files = slices.DeleteFunc(slices.Clone(b.Status.Files), func(f BackupFile) bool { return slices.Contains(c.Gone, f.Name) })
		b.Status.Leftovers = slices.DeleteFunc(slices.Clone(b.Status.Leftovers), func(suffix string) bool { return slices.Contains(c.Cleared, suffix) })
		b.Status.RetentionError = boundedText(c.Error, maxBackupText)
		if tx.Level() >= LevelSafeguards {
			b.Status.FirstRetentionErrorAt = onset(b.Status.FirstRetentionErrorAt, c.Error != "", tx.Meta.Time)
		}
	})
	return nil, nil
}
