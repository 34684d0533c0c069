package monitorcmd_test

import (
	"errors"
	"strings"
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

func TestGapsNameTheChosenCluster(t *testing.T) {
	gaps := []client.StatusGap{
		{Code: client.GapNoNotifier, Message: "nobody is\nnotified", Command: "paceline secret set hook\npaceline notifier create ops"},
		{Code: client.GapNoJoinAddress, Message: "n1 is alone", Command: "paceline agent FLAGS\n" + `printf '\nA=b\n'`},
	}
	const want = `
Before production
- nobody is\nnotified
    paceline secret set hook --cluster staging
    paceline notifier create ops --cluster staging
- n1 is alone
    paceline agent FLAGS
    printf '\nA=b\n'
`

	var b strings.Builder
	err := errors.Join(monitorcmd.WriteGaps(&b, nil, "staging"), monitorcmd.WriteGaps(&b, gaps, "staging"))
	if err != nil || b.String() != want {
		t.Errorf("got %v:\n%s", err, &b)
	}
}
