package fsm_test

import (
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

func TestOnlyAdminsChangeDatabaseNumbers(t *testing.T) {
	put := func(number *int) fsm.PutKeyspace {
		return fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "cache", Shards: 1, Database: number}}
	}
	h := &holder{t: t, m: fsm.NewMachine()}
	h.must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.LevelOperations}, fsm.CloseCluster{Key: public(1)}, token("ci", 1), put(new(1)))

	// A token from a node's token file acts under the name of its role.
	for _, actor := range []string{h.actor("ci"), fsm.RoleDeployer} {
		for _, refused := range []fsm.Command{put(new(2)), put(new(0)), fsm.ApplyDescriptions{Keyspaces: []fsm.PutKeyspace{put(new(2))}}} {
			if err := h.ask(actor, refused); fsm.KindOf(err) != fsm.Forbidden {
				t.Errorf("%s, %+v: %v", actor, refused, err)
			}
		}
		must(t, h.ask(actor, put(new(1))))
		must(t, h.ask(actor, put(nil)))
	}
	if _, found := h.m.State().KeyspaceOfDatabase(1); !found {
		t.Error("the keyspace has lost its number")
	}

	must(t, h.ask(fsm.RoleAdmin, put(new(2))))
}
