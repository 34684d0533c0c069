package nodereport

import (
	"slices"

	"github.com/pacelinehq/paceline/monitoring/diagnosis"
	"github.com/pacelinehq/paceline/scaling"
)

// VersionProblems has the codes of the problems that a group's version can cause. A lack of healthy instances is left
// out: nodes cause it too, and a version that does ends in a loop.
var VersionProblems = map[string]scaling.ProblemKind{
	"requests_failing":   scaling.ProblemErrors,
	"requests_waiting":   scaling.ProblemQueue,
	"instance_failing":   scaling.ProblemInstance,
	"group_not_serving":  scaling.ProblemNotServing,
	"crash_loop":         scaling.ProblemLoop,
	"out_of_memory_loop": scaling.ProblemLoop,
}

// ProblemsOfVersions returns, by group, the findings that a watch must not pass over, or that the planner repairs.
func ProblemsOfVersions(result diagnosis.Result) map[string][]scaling.Problem {
	problems := map[string][]scaling.Problem{}
	for _, p := range slices.Concat(result.Problems, result.Warnings) {
		if kind, has := VersionProblems[p.Code]; has {
			problem := scaling.Problem{Kind: kind, Message: p.Message, Since: p.Since}
			if kind == scaling.ProblemInstance {
				problem.Instance = result.FailingInstances[p.Name]
			}
			problems[p.Name] = append(problems[p.Name], problem)
		}

		if id := result.HungOwners[p.Name]; p.Code == "owner_not_responding" && id != "" {
			hung := scaling.Problem{Kind: scaling.ProblemInstance, Message: p.Message, Since: p.Since, Instance: id, IsHung: true}
			problems[p.Name] = append(problems[p.Name], hung)
		}
	}
	return problems
}
