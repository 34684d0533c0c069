package fsm_test

import (
	"testing"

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
