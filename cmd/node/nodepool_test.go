package node_test

import (
	"testing"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

func TestWhichNodesPoolsTakeForAlive(t *testing.T) {
	c := fsmtest.New()
	c.Must(fsm.InitCluster{ID: "c"},
		fsm.RegisterNode{Node: fsm.Node{Name: "ready", Incarnation: 1}}, fsm.RegisterNode{Node: fsm.Node{Name: "down", Incarnation: 1}},
		fsm.NodeDown{Node: "down", Incarnation: 1, Term: fsmtest.Term})

	for name, tt := range map[string]struct {
		member cluster.Member
		want   bool
	}{
		"it is back":            {cluster.Member{Name: "down", Status: cluster.StatusAlive}, true},
		"not heard of yet":      {cluster.Member{Name: "ready", Status: cluster.StatusSuspect, LastContactMs: -1}, true},
		"not heard of and down": {cluster.Member{Name: "down", Status: cluster.StatusSuspect, LastContactMs: -1}, false},
		"not heard of and gone": {cluster.Member{Name: "gone", Status: cluster.StatusSuspect, LastContactMs: -1}, false},
		"silent":                {cluster.Member{Name: "ready", Status: cluster.StatusSuspect, LastContactMs: 9000}, false},
		"dead":                  {cluster.Member{Name: "ready", Status: cluster.StatusDead, LastContactMs: -1}, false},
	} {
		if got := node.SeemsAlive(c.State(), []cluster.Member{tt.member}, tt.member.Name); got != tt.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
