package fsm_test

import (
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

// goldenPins is an entry that pins two shards, and unpins one.
func goldenPins(t *testing.T, index uint64) fsm.LogEntry {
	const name = "pinned"
	report := func(state fsm.InstanceState, health fsm.Health) fsm.Command {
		return fsm.ReportInstances{Node: name, NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: "01PIN", State: state, Health: health}}}
	}

	return entryOf(t, index, fsm.RaiseLevel{To: fsm.LevelSafeguards},
		fsm.RegisterNode{Node: fsm.Node{Name: name, Incarnation: 1, Drivers: []string{"process"}}},
		fsm.PutTemplate{Template: fsm.Template{Name: name, Driver: "process", Command: "@sample"}},
		fsm.PutGroup{Group: fsm.Group{Name: name, Template: name, MaxSize: 1, Desired: 1}},
		fsm.LaunchInstances{Group: name, Term: 1, Launches: []fsm.Launch{{ID: "01PIN", Node: name}}},
		report(fsm.Starting, ""), report(fsm.Running, fsm.Healthy),
		fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: name, Owners: name, Shards: 3}},
		fsm.PinShard{Keyspace: name, Shard: 1, Instance: "01PIN", Generation: new(uint64(0))},
		fsm.PinShard{Keyspace: name, Shard: 2, Instance: "01PIN"},
		fsm.UnpinShard{Keyspace: name, Shard: 2})
}

func TestPinsAreAudited(t *testing.T) {
	outcomes := apply(t, fsm.NewMachine(), []fsm.LogEntry{entryOf(t, 1, fsm.InitCluster{ID: "c"}), goldenPins(t, 2)})
	records := outcomes[1].Audit
	pin, unpin := records[len(records)-2], records[len(records)-1]

	want := []fsm.AuditRow{{Table: fsm.TableShards, Key: "pinned/2"}, {Table: fsm.TableInstances, Key: "01PIN"}}
	if !slices.Equal(pin.Rows, want) || !slices.Equal(unpin.Rows, want[:1]) {
		t.Errorf("the records are %+v and %+v", pin, unpin)
	}
}
