package node

import (
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/diagnosis"
)

func TestVersionProblemsAreProblemsOfGroups(t *testing.T) {
	for code := range versionProblems {
		isRule := func(r diagnosis.Rule) bool {
			return r.Code == code && r.Kind == client.ProblemGroup && r.Severity == client.SeverityProblem
		}
		if !slices.ContainsFunc(diagnosis.Rules(), isRule) {
			t.Errorf("no rule reports the problem %s of a group", code)
		}
	}
}
