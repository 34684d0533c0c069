package cluster_test

import (
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/cluster"
)

func TestTheNewestLogMayBeAtAFormerVoter(t *testing.T) {
	names, newest := cluster.FindLogless(map[string]cluster.Progress{
		"n1": {LastTerm: 2, Last: 10, Voters: []string{"n1", "n2", "n3", "n4", "n5"}},
		"n2": {LastTerm: 2, Last: 12, Voters: []string{"n1", "n3", "n4", "n5"}},
		"n3": {LacksLog: true},
	})
	if !slices.Equal(names, []string{"n3"}) || newest != "n2" {
		t.Errorf("it names %v, and %q as the newest", names, newest)
	}
}
