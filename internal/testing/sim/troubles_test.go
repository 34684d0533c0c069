package sim_test

import (
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/testing/sim"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

func TestWhichWarningNamesMissingInstances(t *testing.T) {
	for name, c := range map[string]struct {
		code, group, cause string
		want               bool
	}{
		"its node is not declared down yet": {"group_degraded", "web", "node_unreachable", true},
		"its node is down":                  {"group_degraded", "web", "node_down", false},
		"it has no cause":                   {"group_degraded", "web", "", false},
		"another group":                     {"group_degraded", "jobs", "node_unreachable", false},
		"another finding":                   {"requests_waiting", "web", "node_unreachable", false},
	} {
		t.Run(name, func(t *testing.T) {
			var r diagnosis.Result
			r.Warnings = []client.StatusProblem{{Code: c.code, Name: c.group, Cause: client.ProblemRef{Code: c.cause}}}

			trouble := sim.Trouble{Kind: sim.InstancesMissing, Subject: "web"}
			if got := trouble.IsNamedIn(r, "n1"); got != c.want {
				t.Errorf("IsNamedIn = %t, want %t", got, c.want)
			}
		})
	}
}
