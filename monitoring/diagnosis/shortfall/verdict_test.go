package shortfall_test

import (
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/monitoring/diagnosis/shortfall"
)

func TestAVerdictReplacesARemedyThatWouldNotHelp(t *testing.T) {
	const unchanged = "policy p needs 6, but it is held; lift the limit"
	outside := &client.Verdict{Symptom: "slow", Place: client.PlaceOutside, Hint: "check the database"}

	for name, c := range map[string]struct {
		verdict  *client.Verdict
		isPinned bool
		want     string
	}{
		"no verdict":       {want: unchanged},
		"no symptom":       {verdict: &client.Verdict{}, want: unchanged},
		"an unknown place": {verdict: &client.Verdict{Symptom: "slow"}, want: unchanged},
		"more load":        {verdict: &client.Verdict{Symptom: "slow", Place: client.PlaceLoad, CapacityHelps: true}, want: unchanged},
		"pinned load":      {verdict: outside, isPinned: true, want: unchanged},
		"a cause outside":  {verdict: outside, want: "it is held; growth would not help: check the database"},
	} {
		held := shortfall.Shortfall{Need: "policy p needs 6", Limits: "it is held", Remedy: "lift the limit", IsPinned: c.isPinned}
		if got := held.Given(c.verdict).String(); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
