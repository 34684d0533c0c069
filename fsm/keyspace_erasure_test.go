package fsm_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// withGoldenErasures adds a durable group, and the erasure of one of its keys.
func withGoldenErasures(t *testing.T, log []fsm.LogEntry) []fsm.LogEntry {
	const group = "erasing"
	log = append(log, entryOf(t, uint64(len(log)+1), fsm.RaiseLevel{To: fsm.LevelDefaults},
		fsm.PutTemplate{Template: fsm.Template{Name: "app", Driver: "process", Command: fsm.SampleCommand}},
		durableGroup(group, true), fsm.InitErasures{Secret: "a secret"}))

	m := fsm.NewMachine()
	apply(t, m, log)
	data, err := m.State().Keyspaces.Lookup(fsm.DurableDataName(group))
	must(t, err)

	record := fsm.RecordErasures{Group: group, Keyspace: data.ID, Hashes: []string{m.State().ErasureHash(group, "anna")}}
	return append(log, entryOf(t, uint64(len(log)+1), record))
}

// erasingCluster has the durable groups "bank" and "shop". All its log entries have the same time.
type erasingCluster struct{ *holder }

func newErasingCluster(t *testing.T, secret string) erasingCluster {
	c := erasingCluster{newDurableCluster(t)}
	c.must(fsm.RaiseLevel{To: fsm.LevelDefaults}, durableGroup("bank", true), durableGroup("shop", true), fsm.InitErasures{Secret: secret})
	return c
}

func (c erasingCluster) recordOf(keys ...string) fsm.RecordErasures {
	_, data := c.durableKeyspaces("bank")
	record := fsm.RecordErasures{Group: "bank", Keyspace: data.ID}
	for _, key := range keys {
		record.Hashes = append(record.Hashes, c.m.State().ErasureHash("bank", key))
	}
	return record
}

func (c erasingCluster) isErasedAfter(saved *fsm.State, group, key string) bool {
	return c.m.State().IsErasedAfter(group, key, saved.Time(), saved.Index())
}

func TestAnErasureIsOrderedByItsLogEntry(t *testing.T) {
	c := newErasingCluster(t, "secret")
	before := c.m.State()
	c.must(c.recordOf("anna"))
	after := c.m.State()

	if !c.isErasedAfter(before, "bank", "anna") || c.isErasedAfter(after, "bank", "anna") {
		t.Error("the erasure is not between the states before and after its entry")
	}
	if c.isErasedAfter(before, "shop", "anna") || c.isErasedAfter(before, "bank", "ben") {
		t.Error("another key counts as erased")
	}
	if !after.IsErasedAfter("bank", "anna", start.Add(-time.Second), 1<<40) || after.IsErasedAfter("bank", "anna", start.Add(time.Second), 1) {
		t.Error("another cluster's state is not compared by its time")
	}

	c.must(c.recordOf("anna"))
	if !c.isErasedAfter(after, "bank", "anna") {
		t.Error("a second erasure has not moved the record")
	}
}

func TestTheRecordOfErasuresOutlastsRestores(t *testing.T) {
	c := newErasingCluster(t, "secret")
	saved := c.m.State()
	c.must(c.recordOf("anna"))

	for range 2 {
		c.must(restoreCommands(saved, 1)...)
		if !c.isErasedAfter(saved, "bank", "anna") {
			t.Fatal("a restore has dropped the erasure")
		}
	}
}

func TestTheRecordOfErasuresRevealsNoKey(t *testing.T) {
	const secret, key = "the-first-secret", "customer-anna"
	c := newErasingCluster(t, secret)
	record := c.recordOf(key)
	hash := record.Hashes[0]
	c.must(record, fsm.InitErasures{Secret: "a second one"})

	if c.recordOf(key).Hashes[0] != hash || newErasingCluster(t, "another").recordOf(key).Hashes[0] == hash {
		t.Error("the hash does not depend on the first secret alone")
	}
	if live := dumpAll(t, c.m.State()); strings.Contains(live, key) || !strings.Contains(live, hash) {
		t.Error("the state has the key, or lacks its hash")
	}
	if saved := dumpAll(t, c.m.State().ForBackup(nil)); strings.Contains(saved, secret) || strings.Contains(saved, hash) {
		t.Error("a backup has the secret or a hash")
	}
}

func TestTheOldestErasuresAreForgotten(t *testing.T) {
	c := newErasingCluster(t, "secret")
	_, limit := c.m.State().CountErasedKeys()
	keysOfRound := func(round int) (keys []string) {
		for n := range limit / 10 {
			keys = append(keys, fmt.Sprint(round, "-", n))
		}
		return keys
	}

	first := c.m.State()
	c.must(c.recordOf("again"), c.recordOf(keysOfRound(0)...))
	boundary := c.m.State()
	for round := 1; round < 10; round++ {
		c.must(c.recordOf(keysOfRound(round)...))
	}
	c.must(c.recordOf(append(keysOfRound(10)[1:], "again")...))

	st := c.m.State()
	if count, _ := st.CountErasedKeys(); count != limit {
		t.Errorf("the cluster remembers %d keys", count)
	}
	if c.isErasedAfter(first, "bank", "0-1") || !c.isErasedAfter(first, "bank", "1-0") || !c.isErasedAfter(first, "bank", "again") {
		t.Error("the forgotten erasures are not the oldest")
	}
	if _, areRemembered := st.ErasuresAfter(boundary.Time(), boundary.Index()-1); areRemembered {
		t.Error("the record claims to be complete before a forgotten erasure")
	}
	if exist, areRemembered := st.ErasuresAfter(boundary.Time(), boundary.Index()); !exist || !areRemembered {
		t.Error("the record is incomplete after the last forgotten erasure")
	}
}

func TestAnErasureIsNotRecordedAcrossARestore(t *testing.T) {
	c := newErasingCluster(t, "secret")
	_, data := c.durableKeyspaces("bank")
	record := c.recordOf("anna")

	c.must(fsm.StageKeyspace{Keyspace: *data, Attempt: "a", Replaces: data.ID})
	c.wantKind(fsm.Unavailable, "admin", record)
	c.must(fsm.CommitBackup{Backup: "b", Attempt: "a", Keyspaces: 1})
	c.wantKind(fsm.Unavailable, "admin", record)
	c.must(c.recordOf("anna"))
}

func TestAGroupsTokenRecordsErasures(t *testing.T) {
	c := newErasingCluster(t, "secret")
	c.must(fsm.CloseCluster{Key: public(100), DataKey: "k"}, token("own", 1, "bank"))
	c.wantKind("", c.actor("own"), fsm.InitErasures{Secret: "secret"})
	c.wantKind("", c.actor("own"), c.recordOf("anna"))
}

func TestLevel16HasNoRecordOfErasures(t *testing.T) {
	st := stateAtLevel(t, fsm.LevelProducts)
	for _, cmd := range []fsm.Command{fsm.InitErasures{Secret: "s"}, fsm.RecordErasures{Group: "bank"}} {
		if st.CheckLevel(cmd) == nil {
			t.Errorf("%s is allowed", cmd.Name())
		}
	}
	if snapshot := dumpAll(t, st); strings.Contains(snapshot, "erasedKeys") || strings.Contains(snapshot, "erasureRecord") {
		t.Error("the snapshot has a section that 0.8.0 does not know")
	}
}
