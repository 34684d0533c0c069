package cli_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
)

func TestHelpListsABooleanFlagWithoutAValue(t *testing.T) {
	plain := regexp.MustCompile(`(?s)--help +help for .*--no-color +disable colored output \[NO_COLOR\]\n`)

	for _, line := range []string{"--help", "node list --help", "help node list", "group create --help"} {
		var out strings.Builder
		code := cli.Run(t.Context(), cli.New(cli.Options{Out: &out}), strings.Fields(line))
		if code != exit.OK || !plain.MatchString(out.String()) || strings.Contains(out.String(), "true|false") {
			t.Errorf("%s: exit code %d, and %s", line, code, out.String())
		}
	}
}
