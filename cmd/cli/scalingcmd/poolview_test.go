package scalingcmd_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/scalingcmd"
	"github.com/pacelinehq/paceline/fsm"
)

func TestOutdatedPoolDecisionsAreNotUnderWay(t *testing.T) {
	for _, tt := range []struct {
		name     string
		from, to int
		counts   client.PoolCounts
		unneeded map[string]time.Time
		want     bool
	}{
		{"growing", 3, 4, client.PoolCounts{Nodes: 3, Joining: 1}, nil, true},
		{"grown", 3, 4, client.PoolCounts{Nodes: 4}, nil, false},
		{"the load has fallen since", 3, 4, client.PoolCounts{Nodes: 3, Joining: 1}, map[string]time.Time{"w-1": {}}, false},
		{"shrinking", 4, 2, client.PoolCounts{Nodes: 2, Leaving: 2}, nil, true},
		{"more have left since", 4, 2, client.PoolCounts{Leaving: 4}, nil, false},
	} {
		pool := &client.Pool{Counts: tt.counts}
		pool.Status.UnneededSince = tt.unneeded
		if got := scalingcmd.IsUnderWay(&fsm.NodePoolDecision{From: tt.from, To: tt.to}, pool); got != tt.want {
			t.Errorf("%s: under way is %t", tt.name, got)
		}
	}
}
