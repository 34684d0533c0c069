package fsm_test

import (
	"crypto/ed25519"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

// withGoldenBackupSchedules appends every command about backup schedules, and RetireStore.
func withGoldenBackupSchedules(t *testing.T, log []fsm.LogEntry) []fsm.LogEntry {
	m := fsm.NewMachine()
	apply(t, m, log)
	add := func(commands ...fsm.Command) *fsm.BackupSchedule {
		log = append(log, entryOf(t, uint64(len(log)+1), commands...))
		apply(t, m, log[len(log)-1:])
		b, _ := m.State().BackupSchedules.Get("nightly")
		return b
	}

	add(fsm.RegisterNode{Node: fsm.Node{Name: "damaged", Incarnation: 1}}, fsm.RetireStore{Node: "damaged", Incarnation: 1, Witnesses: []fsm.StoreWitness{{Number: 1, Since: 1}}})
	add(recoveryKeyFor(m.State()))
	b := add(fsm.PutSecret{Secret: "s3", Key: "k1", Sealed: []byte{1}}, toBucket("nightly"), toDir("old"),
		fsm.DeleteBackupSchedule{Schedule: "old"}, fsm.RequestBackup{Schedule: "nightly"})
	b = add(fsm.StartBackupAttempt{Term: 1, Schedule: "nightly", Revision: b.Revision, Node: "n2", DueAt: start})
	add(fsm.EndBackupAttempt{Term: 1, Schedule: "nightly", Attempt: b.Status.Running.ID, Outcome: fsm.BackupOutcome{Location: "s3://backups/a", Bytes: 1}},
		fsm.RecordBackupRetention{Term: 1, Schedule: "nightly", Error: "access denied"})
	return log
}

func recoveryKeyFor(s *fsm.State) fsm.UpdateKeyChain {
	chain, _ := s.NewestKey()
	return fsm.UpdateKeyChain{Replaces: chain.Revision, Recovery: []byte{1}}
}

func toDir(name string) fsm.PutBackupSchedule {
	return fsm.PutBackupSchedule{Schedule: fsm.BackupSchedule{Name: name, At: "0 3 * * *", Dir: "nightly"}}
}

func toBucket(name string) fsm.PutBackupSchedule {
	bucket := fsm.BackupBucket{Endpoint: "https://s3.test", Bucket: "backups", AccessKeyID: "id", Secret: "s3"}
	return fsm.PutBackupSchedule{Schedule: fsm.BackupSchedule{Name: name, At: "0 3 * * *", S3: bucket}}
}

func TestBackupScheduleValidation(t *testing.T) {
	for field, change := range map[string]func(*fsm.BackupSchedule){
		"dir":         func(b *fsm.BackupSchedule) { b.S3, b.Dir = fsm.BackupBucket{}, "a/../../raft" },
		"not both":    func(b *fsm.BackupSchedule) { b.Dir = "a" },
		"keep":        func(b *fsm.BackupSchedule) { b.Keep = -1 },
		"exclude":     func(b *fsm.BackupSchedule) { b.Exclude = []string{"orders"} },
		"s3.endpoint": func(b *fsm.BackupSchedule) { b.S3.Endpoint = "https://id:Hunter2@s3.test" },
		"s3.prefix":   func(b *fsm.BackupSchedule) { b.S3.Prefix = "a/" },
		"s3.secret":   func(b *fsm.BackupSchedule) { b.S3.Secret = "Hunter2/+" },
	} {
		b := toBucket("nightly").Schedule
		must(t, b.Validate())

		change(&b)
		if err := b.Validate(); err == nil || !strings.Contains(err.Error(), field) || strings.Contains(err.Error(), "Hunter2") {
			t.Errorf("%s: %v", field, err)
		}
	}
}

func TestInstancesCannotGetTheKeyToBackups(t *testing.T) {
	c := newScheduling(t)
	template := fsm.PutTemplate{Template: fsm.Template{Name: "app", Driver: "process", Command: "/app", Secrets: map[string]fsm.SecretUse{"KEY": {Secret: "s3"}}}}
	c.must(recoveryKeyFor(c.State()))
	c.refuses(fsm.NotFound, toBucket("nightly"))

	c.must(fsm.PutSecret{Secret: "s3", Key: "k1", Sealed: []byte{1}}, toBucket("nightly"))
	c.refuses(fsm.Conflict, template)
	c.refuses(fsm.Conflict, fsm.DeleteSecret{Secret: "s3"})

	c.must(fsm.DeleteBackupSchedule{Schedule: "nightly"}, template)
	c.refuses(fsm.Conflict, toBucket("nightly"))
}

func TestAttemptCannotSucceedAfterItsTargetChanged(t *testing.T) {
	c := newScheduling(t)
	c.refuses(fsm.Conflict, toDir("nightly"))
	c.must(recoveryKeyFor(c.State()), toDir("nightly"))
	b, _ := c.State().BackupSchedules.Get("nightly")
	begin := fsm.StartBackupAttempt{Term: 1, Schedule: "nightly", Revision: b.Revision, Node: "n1"}
	c.must(begin)
	c.refuses(fsm.Conflict, begin)

	b, _ = c.State().BackupSchedules.Get("nightly")
	end := fsm.EndBackupAttempt{Term: 2, Schedule: "nightly", Attempt: b.Status.Running.ID}
	c.refuses(fsm.Conflict, end)

	moved := toDir("nightly")
	moved.Schedule.Dir = "elsewhere"
	c.must(moved)
	end.Term = 1
	c.refuses(fsm.Conflict, end)
}

func TestRestoreKeepsLiveBackupSchedulesAndPausesOthers(t *testing.T) {
	production, staging := newNotifying(t, "production"), newNotifying(t, "staging")
	production.must(recoveryKeyFor(production.State()), toDir("nightly"), toDir("both"), fsm.RequestBackup{Schedule: "nightly"})
	longer := toDir("both")
	longer.Schedule.Keep = 100
	staging.must(recoveryKeyFor(staging.State()), longer, toDir("both"), fsm.PutSecret{Secret: "s3", Key: "k1", Sealed: []byte{1}}, toBucket("own"))

	staging.must(restoreCommands(production.State(), 1)...)

	schedules := staging.State().BackupSchedules
	if b, _ := schedules.Get("nightly"); !b.Paused || !b.Status.RequestedAt.IsZero() {
		t.Errorf("the restored schedule is %+v", b)
	}
	if b, _ := schedules.Get("both"); b.Paused || b.Keep != 100 || !schedules.Has("own") || !staging.State().Secrets.Has("s3") {
		t.Errorf("the live schedules have changed: %+v", b)
	}
}

// attempt runs the next attempt of schedule nightly. It is a retry unless isDue.
func attempt(c *holder, isDue bool, outcome fsm.BackupOutcome) fsm.BackupStatus {
	b, _ := c.m.State().BackupSchedules.Get("nightly")
	begin := fsm.StartBackupAttempt{Term: 1, Schedule: "nightly", Revision: b.Revision, Node: "n1"}
	if isDue {
		begin.DueAt = start
	}
	c.must(begin)

	b, _ = c.m.State().BackupSchedules.Get("nightly")
	c.must(fsm.EndBackupAttempt{Term: 1, Schedule: "nightly", Attempt: b.Status.Running.ID, Outcome: outcome})
	b, _ = c.m.State().BackupSchedules.Get("nightly")
	return b.Status
}

func withSchedule(t *testing.T, level int) *holder {
	c := &holder{t: t, m: fsm.NewMachine()}
	c.must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: level}, fsm.CloseCluster{Key: make([]byte, ed25519.PublicKeySize), DataKey: "k"})
	c.must(recoveryKeyFor(c.m.State()), toDir("nightly"))
	return c
}

func TestIncompleteBackupIsNoSuccess(t *testing.T) {
	c := withSchedule(t, fsm.NewestLevel)
	good := attempt(c, true, fsm.BackupOutcome{Location: "a", Holds: "db"}).Last
	first := attempt(c, true, fsm.BackupOutcome{Location: "b", Incomplete: true}).Last
	failed := attempt(c, false, fsm.BackupOutcome{Error: "no bucket"}).Last
	s := attempt(c, false, fsm.BackupOutcome{Location: "c", Incomplete: true})

	if s.LastSuccess != good || s.Failures != 3 || len(s.Files) != 3 || s.Files[0].Holds != "db" {
		t.Errorf("the status is %+v", s)
	}
	if s.Files[2].FirstAttempt != first.ID || s.Last.EarlierIncomplete != 1 || !slices.Equal(s.Leftovers, []string{failed.FileSuffix()}) {
		t.Errorf("after two retries, the status is %+v", s)
	}
	if next := attempt(c, true, fsm.BackupOutcome{Location: "d", Incomplete: true}).Last; next.FirstAttempt != next.ID || next.EarlierIncomplete != 0 {
		t.Errorf("the next backup is %+v", next)
	}
}

// Nodes of 0.3.0 must compute the same row.
func TestAttemptsAtLevel11EndAsReleased(t *testing.T) {
	c := withSchedule(t, fsm.LevelOperations)
	if s := attempt(c, true, fsm.BackupOutcome{Error: "no bucket"}); !s.FirstFailureAt.IsZero() {
		t.Errorf("after a failure, the status is %+v", s)
	}
	s := attempt(c, false, fsm.BackupOutcome{Location: "b", Incomplete: true})

	want := fsm.BackupFile{Name: "b", Node: "n1", Incomplete: true, RecoveryKey: c.m.State().RecoveryKeyID()}
	if s.LastSuccess != s.Last || s.Failures != 0 || s.Last.FirstAttempt != 0 || s.Leftovers != nil || s.Files[0] != want {
		t.Errorf("the status is %+v", s)
	}
}

func TestRecordsOfFilesAreBounded(t *testing.T) {
	c := withSchedule(t, fsm.NewestLevel)
	var s fsm.BackupStatus
	for _, name := range []string{"a", "b", "c"} {
		s = attempt(c, true, fsm.BackupOutcome{Location: name, Holds: strings.Repeat("x", 700<<10)})
	}
	if len(s.Files) != 2 || s.Files[0].Name != "b" {
		t.Errorf("%d files are recorded", len(s.Files))
	}
}
