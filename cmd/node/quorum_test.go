package node_test

import (
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/node"
)

func TestUpgradeWaitsOnlyForAVoterThatTheQuorumNeeds(t *testing.T) {
	status := client.ClusterStatus{Quorum: client.Quorum{Voters: 3, Healthy: 2}, Members: []client.Member{
		{Name: "n1", Role: "voter"}, {Name: "n2", Role: "voter"}, {Name: "sick", Role: "voter", Problem: "has a full disk"}, {Name: "n4", Role: "nonvoter"},
	}}
	for name, want := range map[string]bool{"n1": true, "sick": false, "n4": false, "unknown": false} {
		if got := node.QuorumNeeds(status, name); got != want {
			t.Errorf("the quorum needs %s: %t, want %t", name, got, want)
		}
	}

	status.Quorum.Healthy, status.Members[2].Problem = 3, ""
	if node.QuorumNeeds(status, "n1") {
		t.Error("the quorum needs one of three healthy voters")
	}
}
