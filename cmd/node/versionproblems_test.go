package node_test

import (
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

func TestVersionProblemsAreProblemsOfGroups(t *testing.T) {
	for code := range node.VersionProblems {
		isRule := func(r diagnosis.Rule) bool {
			return r.Code == code && r.Kind == client.ProblemGroup
		}
		if !slices.ContainsFunc(diagnosis.Rules(), isRule) {
			t.Errorf("no rule reports the finding %s of a group", code)
		}
	}
}
