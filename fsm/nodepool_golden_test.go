package fsm_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// withGoldenNodePools appends the commands of node pools to the golden log.
func withGoldenNodePools(t *testing.T, log []fsm.LogEntry) []fsm.LogEntry {
	m := fsm.NewMachine()
	apply(t, m, log)
	add := func(commands ...fsm.Command) uint64 {
		log = append(log, entryOf(t, uint64(len(log)+1), commands...))
		apply(t, m, log[len(log)-1:])
		p, _ := m.State().NodePools.Get("workers")
		return p.Revision
	}

	id := m.State().MachineIDPrefix("workers") + "aaaaaa"
	pool := fsm.NodePool{Name: "workers", Provider: fsm.PoolProviderCommand, Max: 2, Resources: fsm.Resources{CPU: 1, MemoryMiB: 64}}

	revision := add(fsm.PutNodePool{Pool: pool})
	revision = add(fsm.ResizeNodePool{Pool: pool.Name, Term: 1, Revision: revision})
	add(fsm.RecordNodePoolStatus{Pool: pool.Name, Term: 1, Revision: revision, Unknown: map[string]time.Time{id: start.Add(-time.Hour)}},
		fsm.DeleteUnknownMachine{Pool: pool.Name, ID: id, Term: 1},
		fsm.AdvancePoolMachine{ID: id, Term: 1, From: fsm.PoolMachineDeleting, To: fsm.PoolMachineDeleting, Error: "timeout"},
		fsm.DiscardPoolMachine{ID: id}, fsm.ForgetPoolMachines{Term: 1}, fsm.DeleteNodePool{Pool: pool.Name}, fsm.UndeleteNodePool{Pool: pool.Name})
	return log
}
