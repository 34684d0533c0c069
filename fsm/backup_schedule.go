package fsm

import (
	"cmp"
	"path"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm/internal/table"
)

// BackupSchedule has the leader save a backup at regular times, and delete old ones.
type BackupSchedule struct {
	Name string `json:"name"`
	// At is a cron expression: minute, hour, day of month, month and day of week, such as "0 3 * * *". A name such
	// as "@daily" is stored as its five fields.
	At string `json:"at"`
	// TimeZone is the time zone of At, such as "Europe/Berlin"; UTC by default.
	TimeZone string `json:"timeZone,omitempty"`
	// Dir is a directory on the node that leads at the time: an absolute path at or below that node's --backup-dir,
	// or a path relative to it. Either Dir or S3 is required.
	Dir string `json:"dir,omitempty"`
	// S3 is a bucket in S3-compatible storage.
	S3 BackupBucket `json:"s3,omitzero"`
	// Keep is how many of this schedule's backups are kept, from 1 to 400. Those that a user has requested are counted
	// separately. If omitted, it is 7 for a new schedule, and stays as it is for an existing one.
	Keep int `json:"keep,omitempty"`
	// Exclude lists what the backups leave out, as "keyspace/NAME" or "volume/GROUP".
	Exclude []string `json:"exclude,omitempty"`
	// Timeout is how long a backup may take, from 1m to 24h; 6h by default.
	Timeout Duration `json:"timeout,omitzero"`
	// Paused stops scheduled backups and the deletion of old ones. A schedule that a restore adds starts paused.
	Paused bool `json:"paused,omitempty"`

	// Status is what the cluster has recorded about the schedule's backups.
	Status    BackupStatus `json:"status,omitzero"`
	CreatedAt time.Time    `json:"createdAt,omitzero"`
	Revision  uint64       `json:"revision,omitempty"`
}

// BackupBucket is a place in S3-compatible storage.
type BackupBucket struct {
	// Endpoint is the URL of the service, such as "https://s3.eu-central-1.amazonaws.com".
	Endpoint string `json:"endpoint"`
	// Bucket is the name of a bucket that exists.
	Bucket string `json:"bucket"`
	// Prefix is the folder in the bucket, without a slash at either end.
	Prefix string `json:"prefix,omitempty"`
	// Region is the bucket's region; by default the service is asked.
	Region string `json:"region,omitempty"`
	// AccessKeyID identifies the access key.
	AccessKeyID string `json:"accessKeyId"`
	// Secret is the name of the secret that holds the secret access key. No template may use that secret.
	Secret string `json:"secret"`
	// UploadOnly says that the key may only upload, so backups are neither read back nor deleted.
	UploadOnly bool `json:"uploadOnly,omitempty"`
}

// TableBackupSchedules is the name of [State.BackupSchedules] in a [Change].
const TableBackupSchedules = "backupSchedules"

const (
	nounBackupSchedule = "backup schedule"

	defaultBackupsKept   = 7
	maxBackupsKept       = 400
	defaultBackupTimeout = 6 * time.Hour
	minBackupTimeout     = time.Minute
	maxBackupTimeout     = 24 * time.Hour

	maxBackupSchedules  = 8
	maxBackupPath       = 512
	maxBackupExclusions = 256
)

var backupScheduleTable = tableSpec[BackupSchedule]{
	Name: TableBackupSchedules, Noun: nounBackupSchedule, Key: func(b *BackupSchedule) string { return b.Name },
}

var backupScheduleKind = declare(kindSpec[BackupSchedule]{
	name: KindBackupSchedule, path: "/v1/backup-schedules/{schedule}", role: RoleAdmin, level: LevelSafeguards,
	status:   []string{"status", "createdAt", "revision"},
	volatile: []string{"status"},
	table:    &backupScheduleTable,
	rows:     func(s *State) *Table[BackupSchedule] { return &s.BackupSchedules },
	commands: []commandEntry{entry[PutBackupSchedule](), entry[DeleteBackupSchedule]()},
	restore:  restoreRule{order: 2, merge: (*Tx).mergeRestoredBackupSchedules, discards: nothing},

	puts: func(c *ApplyDescriptions) []applyStep {
		return putsOf(c.BackupSchedules, func(p PutBackupSchedule) string { return p.Schedule.Name })
	},
	deletion:     func(name string) Command { return DeleteBackupSchedule{Schedule: name} },
	explainWrite: (*PlanItem).explainScheduleWrite,
	explainDeletion: func(i *PlanItem, _ *State, b *BackupSchedule) {
		i.facts = append(i.facts, b.CreatedAt)
		i.say("ITS BACKUPS STOP; those that it has saved stay where they are")
	},
})

func (b *BackupSchedule) revision() *uint64 { return &b.Revision }

// TimeoutOrDefault returns how long a backup may take.
func (b *BackupSchedule) TimeoutOrDefault() time.Duration {
	return b.Timeout.Or(defaultBackupTimeout).Std()
}

// HasTargetOf reports whether two schedules write to the same place.
func (b *BackupSchedule) HasTargetOf(other *BackupSchedule) bool {
	sameBucket := b.S3.Endpoint == other.S3.Endpoint && b.S3.Bucket == other.S3.Bucket && b.S3.Prefix == other.S3.Prefix
	return b.Dir == other.Dir && sameBucket
}

// Validate checks what needs no other row. Like [Cron.Validate], it leaves At and TimeZone to the API. Its error
// quotes no field but the name, in case one holds a credential.
func (b *BackupSchedule) Validate() error {
	var f fieldErrors
	f.name("name", b.Name)
	f.check(b.At != "", "at", "is required")
	f.check(len(b.At) <= maxCronExpression, "at", "must be at most %d bytes", maxCronExpression)
	f.check(len(b.TimeZone) <= maxTimeZone, "timeZone", "must be at most %d bytes", maxTimeZone)
	f.check(b.Keep >= 0 && b.Keep <= maxBackupsKept, "keep", "must be between 1 and %d", maxBackupsKept)

	timeout := b.TimeoutOrDefault()
	isInRange := b.Timeout >= 0 && timeout >= minBackupTimeout && timeout <= maxBackupTimeout
	f.check(isInRange, "timeout", "must be between %s and %s", minBackupTimeout, maxBackupTimeout)

	f.check(len(b.Exclude) <= maxBackupExclusions, "exclude", "has more than %d entries", maxBackupExclusions)
	f.check(!slices.ContainsFunc(b.Exclude, isBadExclusion), "exclude", "must list keyspace/NAME or volume/GROUP")

	switch hasBucket := b.S3 != (BackupBucket{}); {
	case hasBucket == (b.Dir != ""):
		f.add("dir", "or s3 is required, but not both")
	case hasBucket:
		b.S3.validate(&f)
	default:
		f.check(isPlainPath(b.Dir), "dir", `must be a path of at most %d bytes without ".." or control characters`, maxBackupPath)
	}
	return f.err(nounBackupSchedule, short(b.Name))
}

func isBadExclusion(text string) bool {
	kind, name, _ := strings.Cut(text, "/")
	return (kind != "keyspace" && kind != "volume") || !ValidName(name)
}

func isPlainPath(p string) bool {
	hasControl := strings.ContainsFunc(p, func(r rune) bool { return r < ' ' || r == 0x7f })
	return len(p) <= maxBackupPath && !hasControl && !slices.Contains(strings.Split(p, "/"), "..")
}

func (b *BackupBucket) validate(f *fieldErrors) {
	scheme, host, _ := strings.Cut(strings.TrimSuffix(b.Endpoint, "/"), "://")
	isHost := host != "" && isPlainPath(host) && !strings.ContainsAny(host, "/@?#% ")
	f.check(isHost && (scheme == "https" || scheme == "http"), "s3.endpoint", "must be a URL without a path or credentials, such as https://s3.example.com")

	isWord := func(text string) bool { return isPlainPath(text) && !strings.ContainsAny(text, "/ ") }
	isFolder := isPlainPath(b.Prefix) && path.Clean("/"+b.Prefix) == "/"+b.Prefix
	f.check(b.Bucket != "" && isWord(b.Bucket), "s3.bucket", "must be the name of a bucket")
	f.check(isFolder, "s3.prefix", "must be a folder such as backups/production")
	f.check(isWord(b.Region), "s3.region", "must be the name of a region")
	f.check(b.AccessKeyID != "" && isWord(b.AccessKeyID), "s3.accessKeyId", "must be the ID of an access key")
	f.check(ValidName(b.Secret), "s3.secret", "must be the name of a secret that holds the secret access key, not the key itself")
}

// checkNotBackupSecret refuses any other use of a secret with which backups can be deleted. action completes "so it cannot be".
func (s *State) checkNotBackupSecret(secret, action string) error {
	for name, b := range s.BackupSchedules.All() {
		if b.S3.Secret == secret {
			return Errorf(Conflict, "secret", secret, "holds the access key of backup schedule %s, so it cannot be %s", name, action).
				WithHint("see: paceline backup schedule show %s", name)
		}
	}
	return nil
}

// checkBucketSecret refuses a secret that is missing, or that an instance could be launched with.
func (s *State) checkBucketSecret(secret string) error {
	if !s.Secrets.Has(secret) {
		return Errorf(NotFound, "secret", secret, "does not exist").WithHint("store the secret access key in it first: paceline secret set %s", secret)
	}

	for _, templates := range []*Table[Template]{&s.Templates, &s.TemplateVersions} {
		for row := range table.Of(templates).Containing(`:"` + secret + `"`) {
			if t := row.(*Template); t.usesSecret(secret) {
				return Errorf(Conflict, "secret", secret, "is used by version %d of template %s, whose instances could delete the backups", t.Version, t.Name).
					WithHint("store the secret access key in a secret of its own")
			}
		}
	}
	return s.checkNotCertificateSecret(secret, nounBackupSchedule)
}

// requireBackupAdmin refuses a change of a schedule by a token of another role.
func (tx *Tx) requireBackupAdmin(schedule string) error {
	if tx.caller == nil || tx.caller.Role == RoleAdmin {
		return nil
	}
	return Errorf(Forbidden, nounBackupSchedule, short(schedule), "requires role %s, but the token has role %s", RoleAdmin, tx.caller.Role)
}

// PutBackupSchedule creates or replaces a backup schedule. The same description again changes nothing.
type PutBackupSchedule struct {
	Schedule   BackupSchedule `json:"schedule"`
	IfRevision *uint64        `json:"ifRevision,omitempty"`
}

// Name implements [Command].
func (PutBackupSchedule) Name() string { return "PutBackupSchedule" }

// Apply implements [Command]; its value is the [*BackupSchedule].
func (c PutBackupSchedule) Apply(tx *Tx) (any, error) {
	next := &c.Schedule
	if err := cmp.Or(tx.requireBackupAdmin(next.Name), next.Validate()); err != nil {
		return nil, err
	}

	old, exists := tx.BackupSchedules.Get(next.Name)
	if !exists {
		old = &BackupSchedule{CreatedAt: tx.Meta.Time}
	}
	if err := tx.checkRevision(nounBackupSchedule, next.Name, c.IfRevision, old.Revision); err != nil {
		return nil, err
	}
	if !exists && tx.BackupSchedules.Len() >= maxBackupSchedules {
		return nil, Errorf(Exhausted, "cluster", "", "has %d backup schedules, the most that are allowed", maxBackupSchedules).
			WithHint("see: paceline backup schedule list")
	}

	next.Keep = cmp.Or(next.Keep, old.Keep, defaultBackupsKept)
	next.Status, next.CreatedAt, next.Revision = old.Status, old.CreatedAt, old.Revision
	if reflect.DeepEqual(next, old) {
		return old, nil
	}

	isActivated := !next.Paused && (old.Paused || !exists)
	if isActivated && tx.RecoveryKeyID() == "" {
		return nil, Errorf(Conflict, nounBackupSchedule, next.Name, "needs a recovery key, to which backups are encrypted").
			WithHint("create one first: paceline cluster recovery-key recovery.key")
	}
	if next.S3.Secret != "" && (isActivated || next.S3.Secret != old.S3.Secret) {
		if err := tx.checkBucketSecret(next.S3.Secret); err != nil {
			return nil, err
		}
	}

	if next.At != old.At || next.TimeZone != old.TimeZone || next.Paused != old.Paused {
		next.Status.ScheduledUntil = tx.Meta.Time
	}
	if !next.HasTargetOf(old) || (next.Paused && !old.Paused) {
		next.Status.cancel(tx.Meta.Time)
	}
	if !next.HasTargetOf(old) { // the files in the old place are left alone
		next.Status.LastSuccess = BackupAttempt{}
		next.Status.Files, next.Status.Leftovers = nil, nil
		next.Status.RetentionError = ""
		next.Status.FirstRetentionErrorAt = time.Time{}
	}

	tx.created = !exists
	return tx.put(&tx.State.BackupSchedules, next), nil
}

// DeleteBackupSchedule removes a backup schedule. Its backups stay.
type DeleteBackupSchedule struct {
	Schedule   string  `json:"schedule"`
	IfRevision *uint64 `json:"ifRevision,omitempty"`
}

// Name implements [Command].
func (DeleteBackupSchedule) Name() string { return "DeleteBackupSchedule" }

// Apply implements [Command]; it has no value.
func (c DeleteBackupSchedule) Apply(tx *Tx) (any, error) {
	b, err := tx.BackupSchedules.Lookup(c.Schedule)
	if err := cmp.Or(tx.requireBackupAdmin(c.Schedule), err); err != nil {
		return nil, err
	}
	if err := tx.checkRevision(nounBackupSchedule, b.Name, c.IfRevision, b.Revision); err != nil {
		return nil, err
	}

	tx.del(&tx.State.BackupSchedules, b.Name)
	return nil, nil
}

// explainScheduleWrite says which backups a write of a schedule stops or deletes.
func (i *PlanItem) explainScheduleWrite(old, b *BackupSchedule) {
	if old == nil {
		return
	}

	if b.Paused && !old.Paused {
		i.say("its backups stop until it is resumed")
	}
	if old.Paused && !b.Paused {
		i.say("resumes its backups to %s", cmp.Or(b.Dir, "s3://"+path.Join(b.S3.Bucket, b.S3.Prefix)))
	}
	if !b.HasTargetOf(old) {
		i.say("cancels a running backup, and no longer deletes those in its old place")
	} else if !b.S3.UploadOnly && (b.Keep < old.Keep || old.S3.UploadOnly) {
		i.say("DELETES ITS BACKUPS beyond the newest %d, after the next one", b.Keep)
	}
}

// mergeRestoredBackupSchedules keeps the schedules that the cluster had before a restore: an old snapshot must not end
// backups, or keep fewer. The others start paused, so that a test cluster does not write to production's storage.
func (tx *Tx) mergeRestoredBackupSchedules(before *State) {
	for _, b := range collect(tx.BackupSchedules.All()) {
		tx.edit(&tx.State.BackupSchedules, b, func(b *BackupSchedule) {
			b.Paused = true
			b.Status = BackupStatus{ScheduledUntil: tx.Meta.Time}
		})
	}

	for _, b := range before.BackupSchedules.All() {
		kept := *b
		if b.S3.Secret != "" {
			tx.keepLiveSecret(before, b.S3.Secret)
			kept.Paused = b.Paused || tx.checkBucketSecret(b.S3.Secret) != nil // a restored template uses it
		}
		tx.put(&tx.State.BackupSchedules, &kept)
	}
}
