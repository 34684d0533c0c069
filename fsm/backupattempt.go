package fsm

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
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
	// LastSuccess is the newest attempt that saved a backup.
	LastSuccess BackupAttempt `json:"lastSuccess,omitzero"`
	// Failures is the number of attempts that have failed since then.
	Failures int `json:"failures,omitempty"`
	// Files are the verified backups that have not been deleted, oldest first. No other file is ever deleted.
	Files []BackupFile `json:"files,omitempty"`
	// RetentionError is why old backups could not be deleted after the last success.
	RetentionError string `json:"retentionError,omitempty"`
}

// BackupFile is a backup that a schedule has saved and read back.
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

// BackupOutcome is how an attempt to save a backup ended.
type BackupOutcome struct {
	// Error is why the attempt failed; omitted if it succeeded.
	Error string `json:"error,omitempty"`
	// Location is the path of the file, or the s3:// URL of the object.
	Location string `json:"location,omitempty"`
	// Bytes is the size of the file.
	Bytes int64 `json:"bytes,omitempty"`
	// SHA256 is the file's checksum, which matched when the file was read back.
	SHA256 string `json:"sha256,omitempty"`
	// LeftOut names what the backup does not hold, such as volumes without a dump command.
	LeftOut string `json:"leftOut,omitempty"`
	// Incomplete is true if some of that should have been saved, such as the dump of a database that was not running.
	Incomplete bool `json:"incomplete,omitempty"`
}

const (
	// maxBackupText bounds the texts of an outcome.
	maxBackupText = 2048
	// maxBackupFiles bounds [BackupStatus.Files]. Older files are forgotten, and so stay where they are.
	maxBackupFiles = 3 * maxBackupsKept
)

// succeed counts the last attempt as a success.
func (s *BackupStatus) succeed() {
	last := s.Last
	s.LastSuccess = last
	s.Failures = 0

	name := last.Location[strings.LastIndexByte(last.Location, '/')+1:]
	file := BackupFile{Name: name, Node: last.Node, Bytes: last.Bytes, Manual: last.Manual, Incomplete: last.Incomplete, RecoveryKey: last.RecoveryKey}
	kept := s.Files[max(0, len(s.Files)+1-maxBackupFiles):]
	s.Files = append(slices.Clip(kept), file)
}

// end moves the running attempt to Last.
func (s *BackupStatus) end(now time.Time, outcome BackupOutcome) {
	s.Last = s.Running
	s.Last.EndedAt = now
	s.Last.BackupOutcome = outcome
	s.Running = BackupAttempt{}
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
	return edit(tx, &tx.State.BackupSchedules, b, func(b *BackupSchedule) { b.Status.RequestedAt = tx.Meta.Time }), nil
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
	return edit(tx, &tx.State.BackupSchedules, b, func(b *BackupSchedule) {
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
	if b.Status.Last.ID == c.Attempt && b.Status.Last.BackupOutcome == outcome {
		return b, nil
	}
	if c.Attempt == 0 || b.Status.Running.ID != c.Attempt {
		return nil, Errorf(Conflict, nounBackupSchedule, b.Name, "is not running attempt %d", c.Attempt)
	}

	return edit(tx, &tx.State.BackupSchedules, b, func(b *BackupSchedule) {
		b.Status.end(tx.Meta.Time, outcome)
		if outcome.Error == "" {
			b.Status.succeed()
		} else {
			b.Status.Failures++
		}
	}), nil
}

// RecordBackupRetention records which backups are gone, and why others could not be deleted.
type RecordBackupRetention struct {
	Term     uint64   `json:"term"`
	Schedule string   `json:"schedule"`
	Gone     []string `json:"gone,omitempty"`
	Error    string   `json:"error,omitempty"`
}

// Name implements [Command].
func (RecordBackupRetention) Name() string { return "RecordBackupRetention" }

// Apply implements [Command]; it has no value.
func (c RecordBackupRetention) Apply(tx *Tx) (any, error) {
	b, err := tx.BackupSchedules.Lookup(c.Schedule)
	if err := cmp.Or(tx.fence(nounBackupSchedule, c.Schedule, c.Term), err); err != nil {
		return nil, err
	}

	edit(tx, &tx.State.BackupSchedules, b, func(b *BackupSchedule) {
		b.Status.Files = slices.DeleteFunc(slices.Clone(b.Status.Files), func(f BackupFile) bool { return slices.Contains(c.Gone, f.Name) })
		b.Status.RetentionError = boundedText(c.Error, maxBackupText)
	})
	return nil, nil
}
