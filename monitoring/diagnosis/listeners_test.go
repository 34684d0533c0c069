package diagnosis_test

import (
	"testing"

	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

func TestTroubledClosingTurns(t *testing.T) {
	for want, closings := range map[string]diagnosis.Closings{
		"group lots has 2 failing closing turns":                                             {Failing: 2},
		"1 closing turn of listeners waiting, because its version does not handle listeners": {Failing: 2, Unhandled: 1},
	} {
		c := newDurableCluster(t)
		r := c.in.Reports["n2"]
		r.Closings = map[string]diagnosis.Closings{"lots": closings}
		c.in.Reports["n2"] = r
		contains(t, c.findingsOfLots()["closing_turns_failing"].Message, want)
	}
}
