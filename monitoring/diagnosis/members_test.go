package diagnosis_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

func TestRemovedNodeStaysVisible(t *testing.T) {
	c := newCluster(t)
	c.Node(fsm.Node{Name: "n4"})
	c.Must(fsm.RemoveNode{Node: "n4", Dead: true})
	contains(t, c.expect("node_removed n4")[0].Hint, "paceline node remove n4")

	c.Must(fsm.RemoveNode{Node: "n4"})
	c.expect()

	// An earlier release removed it, and it still has its key.
	c.in.Cluster.Away = []string{"n4"}
	c.expect("node_removed n4")

	// It was invited, and is about to join.
	c.in.Cluster.Away = []string{"n5"}
	c.expect()
}

func TestSecondCluster(t *testing.T) {
	c := newCluster(t)
	c.in.Cluster.Foreign = []client.ForeignPeer{{Node: "n3", Address: "192.0.2.3:7701"}}
	contains(t, c.expect("address_taken n3")[0].Hint, "paceline node invite")

	c.in.Cluster.Foreign = []client.ForeignPeer{{Address: "192.0.2.2"}, {Address: "192.0.2.3"}}
	found := c.expect("foreign_node n1")[0]
	contains(t, found.Message, "192.0.2.2, 192.0.2.3")
	if strings.Contains(found.Hint, "move everything") {
		t.Errorf("a node with peers is told to reset its data directory: %s", found.Hint)
	}

	c.in.Cluster.Quorum, c.in.Cluster.Members = client.Quorum{Voters: 1, Healthy: 1}, c.in.Cluster.Members[:1]
	contains(t, c.expect("foreign_node n1")[0].Hint, "founded a second cluster: stop it, move everything")
}

func TestDeadMemberBlocksTheUpgrade(t *testing.T) {
	for level, want := range map[int]int{fsm.NewestLevel - 1: 1, fsm.NewestLevel: 0} {
		c := fsmtest.New()
		c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: level})
		c.Node(fsm.Node{Name: "n2"})
		c.Must(fsm.NodeDown{Node: "n2", Incarnation: 1, Term: fsmtest.Term})

		cluster := client.ClusterStatus{Leader: "n1", Members: []client.Member{{Name: "n1"}, {Name: "n2"}}}
		found := diagnosis.Diagnose(diagnosis.Input{Node: "n1", State: c.State(), Cluster: cluster})
		if len(found.Warnings) != want || (want > 0 && found.Warnings[0].Code != "upgrade_blocked") {
			t.Errorf("at level %d the warnings are %+v", level, found.Warnings)
		}

		advice := []string{"restart it;", "start it with the new version;"}[want]
		if len(found.Problems) != 1 || !strings.HasPrefix(found.Problems[0].Hint, advice) {
			t.Errorf("at level %d the problems are %+v, want the hint %q", level, found.Problems, advice)
		}
	}
}

// While the level is held, a member that is down is not what blocks the upgrade.
func TestHeldFeatureLevel(t *testing.T) {
	for level, want := range map[int]string{10: "upgrade_blocked", 11: "feature_level_held", fsm.NewestLevel: "feature_level_not_held"} {
		c := fsmtest.New()
		c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: level})
		c.Node(fsm.Node{Name: "n2"})
		c.Must(fsm.NodeDown{Node: "n2", Incarnation: 1, Term: fsmtest.Term})

		cluster := client.ClusterStatus{Leader: "n1", Members: []client.Member{{Name: "n1", HeldFeatureLevel: 11}, {Name: "n2"}}}
		warnings := diagnosis.Diagnose(diagnosis.Input{Node: "n1", State: c.State(), Cluster: cluster}).Warnings
		if len(warnings) != 1 || warnings[0].Code != want {
			t.Errorf("at level %d the warnings are %+v, want %s", level, warnings, want)
		}
	}
}
