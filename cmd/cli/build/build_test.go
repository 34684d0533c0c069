//go:build unix

package build_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/cli/build"
)

func TestABuildStopsAtItsFirstFailedLine(t *testing.T) {
	for script, want := range map[string]string{
		"(exit 3); echo a":                            "exit status 3",
		"(exit 3) && echo a\n\n# next\necho b\n":      "exit status 3",
		"echo a\n(exit 3) &&\necho b\necho c":         "a\nexit status 3",
		"false || echo a\nv=b # comment\necho $v":     "a\nb\n",
		"if false\nthen echo a\nfi\necho b":           "b\n",
		"cat <<END\na\nb\nEND\necho c":                "a\nb\nc\n",
		"echo a \\\nb 'c\nd' |\ncat\n":                "a b c\nd\n",
		"f()\n{\necho $1\n}\ncase a in\na) f b\nesac": "b\n",
	} {
		step := &build.Step{Dir: t.TempDir()}
		step.Command = script

		var out strings.Builder
		err := step.Run(t.Context(), build.ThisPlatform, &out)
		if failure, hasFailed := errors.AsType[*build.Failure](err); hasFailed {
			out.WriteString(failure.State.String())
		} else if err != nil {
			t.Fatal(err)
		}

		if out.String() != want {
			t.Errorf("%q: got %q, want %q", script, &out, want)
		}
	}
}
