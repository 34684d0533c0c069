package fsm_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// withGoldenReshards appends entries with every command about reshards.
func withGoldenReshards(t *testing.T, log []fsm.LogEntry) []fsm.LogEntry {
	const name = "resharded"
	current := func() *fsm.Keyspace {
		m := fsm.NewMachine()
		apply(t, m, log)
		k, _ := m.State().Keyspaces.Get(name)
		return k
	}
	add := func(commands ...fsm.Command) { log = append(log, entryOf(t, uint64(len(log)+1), commands...)) }

	add(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: name, Strategy: fsm.ByRange, Replicas: 1}})
	to := fsm.Layout{Strategy: fsm.ByHash, Shards: 1}
	add(fsm.BeginReshard{Keyspace: name, To: to, Unchanged: fsm.KeptRuns{{Count: 1}}, IfRevision: current().Revision})

	generation := current().Reshard.Generation
	add(fsm.SwitchLayout{Keyspace: name, Generation: generation, Seen: 1, Keys: 7},
		fsm.RecordReshardPause{Keyspace: name, Generation: generation, Paused: fsm.Duration(time.Second)},
		fsm.AdoptLayout{Keyspace: name, Stored: fsm.StoredLayout{Layout: to, Generation: 1, Revision: 2}})

	to.Shards = 16
	add(fsm.BeginReshard{Keyspace: name, To: to, IfRevision: current().Revision}, fsm.AbortReshard{Keyspace: name, Reason: "a mistake"})
	return log
}
