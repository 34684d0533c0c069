package fsm_test

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

func TestKindsHaveTheirLevelsAndFields(t *testing.T) {
	for _, k := range fsm.ResourceKinds() {
		if listed := fsm.LevelOf("value Ref.kind=" + k.Name); k.Level > fsm.LevelOperations && listed != k.Level {
			t.Errorf("kind %s has level %d, but levels.txt gives Ref.kind=%[1]s level %[3]d", k.Name, k.Level, listed)
		}
		for _, field := range k.Status {
			if fsm.LevelOf("field "+k.Type.Name()+"."+field) == 0 {
				t.Errorf("kind %s has no field %s", k.Name, field)
			}
		}
	}
}

// A node of release 0.3.0 proposes the deletion of any kind, and its replicas know those up to level 11.
func TestApplyRefusesUnknownKinds(t *testing.T) {
	known := map[int]string{10: "template group policy keyspace", 11: "template group policy keyspace cron notifier pool"}
	for level, names := range known {
		m := fsm.NewMachine()
		apply(t, m, []fsm.LogEntry{entryOf(t, 1, fsm.InitCluster{ID: "01C"}, fsm.RaiseLevel{To: level})})

		for _, k := range append(fsm.ResourceKinds(), fsm.ResourceKind{Name: "unheard-of"}) {
			_, err := fsm.ApplyDescriptions{Delete: []fsm.Ref{{Kind: k.Name, Name: "web/x"}}}.Preview(m.State(), "")
			isUnknown := reflect.DeepEqual(err, fsm.ErrUnknownKind(k.Name))
			if isUnknown == slices.Contains(strings.Fields(names), k.Name) {
				t.Errorf("level %d, kind %s: %v", level, k.Name, err)
			}
		}
	}
}

func TestExportOfAnUnknownKindIsNil(t *testing.T) {
	s, err := fsm.NewState().Suppose(start, fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "orders", Shards: 16}})
	must(t, err)
	if got := s.Export(fsm.Ref{Kind: "unheard-of", Name: "orders"}); got != nil {
		t.Errorf("it exports %v", got)
	}
}

// The lost entries may have had other settings, although the revisions before and after them have the same.
func TestRevisionThatARecoveryLostIsStale(t *testing.T) {
	schedule := func(at string) fsm.Command {
		return fsm.PutBackupSchedule{Schedule: fsm.BackupSchedule{Name: "a", At: at, Dir: "x", Paused: true}}
	}
	request := fsm.RequestBackup{Schedule: "a"}

	m := fsm.NewMachine()
	applyNext(t, m, fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel}, fsm.RecordLeader{Node: "n1", Term: 1},
		fsm.CloseCluster{Key: public(1)}, schedule("0 3 * * *"))
	saved := m.State()
	lost, err := saved.Suppose(start, request, request, schedule("0 4 * * *"))
	must(t, err)

	applyNext(t, m, fsm.RecordLeader{Node: "n1", Term: 1 + fsm.RecoverTermJump}, request)
	recovered := m.State()

	check := func(read *fsm.State) error {
		was, _ := read.BackupSchedules.Get("a")
		is, _ := recovered.BackupSchedules.Get("a")
		return recovered.CheckRevision("backup schedule", "a", &was.Revision, is.Revision)
	}
	if err := check(saved); err != nil {
		t.Errorf("the revision with the same settings: %v", err)
	}
	if err := check(lost); fsm.KindOf(err) != fsm.StaleRevision {
		t.Errorf("the lost revision: %v", err)
	}
}

func TestEveryKindIsUserData(t *testing.T) {
	states := fsm.StatesWithOneRow()
	for _, k := range fsm.ResourceKinds() {
		if !states[k.Name].HasUserData() {
			t.Errorf("kind %s does not count", k.Name)
		}
	}

	m := fsm.NewMachine()
	applyNext(t, m, fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel}, fsm.RecordLeader{Node: "n1", Term: 1}, fsm.CloseCluster{Key: public(1)})
	if m.State().HasUserData() {
		t.Error("a new cluster has data of its users")
	}
}
