package fsm_test

import (
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

// goldenStop is an entry with the announcement of a stop.
func goldenStop(t *testing.T, index uint64) fsm.LogEntry {
	return entryOf(t, index, fsm.RaiseLevel{To: fsm.LevelOperations}, fsm.NodeStopping{Node: "n2", Incarnation: 1}, fsm.DrainNode{Node: "n2", Drain: true})
}
