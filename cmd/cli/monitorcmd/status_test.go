package monitorcmd_test

import (
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/monitorcmd"
)

func TestStateWithConditions(t *testing.T) {
	st := &client.Status{
		Problems: []client.StatusProblem{{Code: "disk_full", Name: "n1"}, {Code: "too_few_healthy", Name: "n2"}, {Code: "store_closed", Name: "n1"}},
		Warnings: []client.StatusProblem{{Code: "disk_low", Name: "n3"}},
	}

	for name, want := range map[string]string{"n1": "ready (disk_full, store_closed)", "n2": "ready", "n3": "ready (disk_low)"} {
		got := monitorcmd.StateWithConditions(&client.NodeSummary{Name: name, State: "ready"}, st)
		if got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
}
