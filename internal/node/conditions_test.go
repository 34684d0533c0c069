package node_test

import (
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/fsmtest"
	"github.com/pacelinehq/paceline/internal/node"
)

func TestQuorumLeavesOutVotersThatCannotAppend(t *testing.T) {
	full := []fsm.NodeCondition{{Type: fsm.ConditionDiskFull}}
	low := []fsm.NodeCondition{{Type: fsm.ConditionDiskLow}}
	for name, c := range map[string]struct {
		node             string // that has the recorded conditions; n1 responds, and n4 does not vote
		recorded, own    []fsm.NodeCondition
		healthy, canLose int
	}{
		"another voter":                {"n2", full, nil, 2, 0},
		"a low disk":                   {"n2", low, nil, 3, 1},
		"a non-voter":                  {"n4", full, nil, 3, 1},
		"its own, not yet recorded":    {"n1", nil, full, 2, 0},
		"its own, ended":               {"n1", full, nil, 3, 1},
		"no claim that writes stopped": {"n2", full, full, 1, 0},
	} {
		f := fsmtest.New()
		f.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel}, fsm.RegisterNode{Node: fsm.Node{Name: c.node, Incarnation: 1}})
		f.Must(fsm.RecordConditions{Node: c.node, Incarnation: 1, Term: fsmtest.Term, Conditions: c.recorded})

		st := cluster.Status{Node: "n1", Quorum: cluster.Quorum{Voters: 3, Healthy: 3, CanLose: 1}}
		for member, role := range map[string]string{"n1": cluster.RoleVoter, "n2": cluster.RoleVoter, "n3": cluster.RoleVoter, "n4": cluster.RoleNonVoter} {
			st.Members = append(st.Members, cluster.Member{Name: member, Role: role, Status: cluster.StatusAlive})
		}

		want := client.Quorum{Voters: 3, Healthy: c.healthy, CanLose: c.canLose}
		if got := node.QuorumOf(st, f.State(), c.own); got != want {
			t.Errorf("%s: got %+v, want %+v", name, got, want)
		}
	}
}
