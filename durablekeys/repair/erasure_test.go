package repair_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/repair"
	"github.com/pacelinehq/paceline/fsm"
)

// heldCluster has only a state.
type heldCluster struct {
	repair.Cluster
	state *fsm.State
}

func (c heldCluster) State() *fsm.State { return c.state }

func TestAnErasureReachesNoStoreBelowLevel17(t *testing.T) {
	st, err := fsm.NewState().Suppose(time.Now(), fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.LevelProducts})
	if err != nil {
		t.Fatal(err)
	}

	erasure := []durablekeys.Repair{{Key: "anna", Action: durablekeys.Erase, ID: "1"}}
	result := repair.Repairer{Cluster: heldCluster{state: st}}.Repair(t.Context(), &fsm.Keyspace{Durable: "bank"}, erasure)[0]
	if fsm.KindOf(result.Err) != fsm.NotOffered {
		t.Errorf("the erasure has ended with %v", result.Err)
	}
}
