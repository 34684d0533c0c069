package monitorcmd_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/monitorcmd"
)

func TestCauseAndEffectsAreOneProblem(t *testing.T) {
	finding := func(code, name string, cause client.ProblemRef) client.StatusProblem {
		return client.StatusProblem{Code: code, Name: name, Message: "about " + name, Hint: "repair it", Cause: cause}
	}
	db, n3, none := client.ProblemRef{Code: "crash_loop", Name: "db"}, client.ProblemRef{Code: "node_flapping", Name: "n3"}, client.ProblemRef{}

	var b strings.Builder
	monitorcmd.WriteFindings(&b, &client.Status{
		Problems: []client.StatusProblem{
			finding("requests_failing", "web", db), finding("requests_failing", "api", n3), finding("crash_loop", "db", none),
			finding("too_few_healthy", "orphan", client.ProblemRef{Code: "not_listed"}),
		},
		Warnings: []client.StatusProblem{finding("disk_low", "n2", none), finding("node_flapping", "n3", none), finding("group_degraded", "web", db)},
	}, "")

	const want = `3 problems, 1 warning

! about db
  hint: repair it
  code: crash_loop
  as a result: about web
    hint: repair it
    code: requests_failing
  as a result: about web
    hint: repair it
    code: group_degraded
! about n3
  hint: repair it
  code: node_flapping
  as a result: about api
    hint: repair it
    code: requests_failing
! about orphan
  hint: repair it
  code: too_few_healthy
warning: about n2
  hint: repair it
  code: disk_low
`
	if b.String() != want {
		t.Errorf("got\n%s\nwant\n%s", &b, want)
	}
}
