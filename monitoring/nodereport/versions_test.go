package nodereport_test

import (
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
	"github.com/pacelinehq/paceline/monitoring/nodereport"
)

func TestVersionProblemsAreProblemsOfGroups(t *testing.T) {
	for code := range nodereport.VersionProblems {
		isRule := func(r diagnosis.Rule) bool {
			return r.Code == code && r.Kind == client.ProblemGroup
		}
		if !slices.ContainsFunc(diagnosis.Rules(), isRule) {
			t.Errorf("no rule reports the finding %s of a group", code)
		}
	}
}
