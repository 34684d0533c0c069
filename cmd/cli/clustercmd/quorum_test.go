package clustercmd_test

import (
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/clustercmd"
)

func TestNodeWithoutALeaderClaimsNoHealthyQuorum(t *testing.T) {
	whole := client.Quorum{Voters: 3, Healthy: 3, CanLose: 1}
	for want, status := range map[string]client.ClusterStatus{
		"3 of 3 voters healthy, can lose 1": {Leader: "n1", Quorum: whole},
		"3 voters, health not yet known":    {Quorum: whole},
		"1 of 3 voters healthy, can lose 0": {Quorum: client.Quorum{Voters: 3, Healthy: 1, CanLose: -1}},
	} {
		if got := clustercmd.DescribeQuorum(status); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
