package whatif_test

import (
	"math"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/scaling/whatif"
)

// changed plays two hours of load with an hour's gap between them.
func changed(t *testing.T, texts ...string) (*client.Backtest, error) {
	var req client.BacktestRequest
	for _, text := range texts {
		c, err := whatif.ParseChange(text)
		if err != nil {
			return nil, err
		}
		req.Changes = append(req.Changes, c)
	}
	return whatif.Backtest(t.Context(), web(minutes(60, 500), minutes(60, -1), minutes(60, 500)), req)
}

func TestChangesCountFromTheStartOfTheLoad(t *testing.T) {
	for changes, violations := range map[string]float64{
		"30m:startup=5s":                    0,
		"30m:carries=50%":                   75,
		"90m:max-throughput=100":            50,
		"150m:carries=50%":                  25,
		"80m:carries=100% 30m:carries=50%":  25,
		"0s:startup=1s,max-throughput=1000": 0,
	} {
		b, err := changed(t, strings.Fields(changes)...)
		if err != nil {
			t.Fatal(err)
		}
		if got := b.Runs[0].Violations; math.Abs(got-violations) > 0.1 {
			t.Errorf("%s: the recorded sizes have %.1f %% violations, want %v", changes, got, violations)
		}
	}
}

func TestBadChanges(t *testing.T) {
	for text, want := range map[string]string{
		"carries=30%":           "expected TIME:",
		"soon:carries=30%":      "expected TIME:",
		"1h:":                   "unknown setting",
		"1h:carries=0.3":        "must be a percentage",
		"1h:carries=NaN%":       "must be finite",
		"1h:carries=0%":         "between 1 and 1000",
		"1h:startup=fast":       "must be a duration",
		"1h:startup=2h":         "between 0s and 1h",
		"1h:max-throughput=50%": "cannot be a percentage",
		"1h:max-throughput=-1":  "maximum throughput after 1h",
		"3h:startup=1s":         "which lasts 3h",
		"-1s:startup=1s":        "within the load",
	} {
		if _, err := changed(t, text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", text, err, want)
		}
	}
}
