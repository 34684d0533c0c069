package output_test

import (
	"testing"

	"github.com/pacelinehq/paceline/cmd/cli/output"
)

func TestWithDocsCommand(t *testing.T) {
	for hint, added := range map[string]string{
		"docs/security.md says how to secure the cluster": "; to read the page: paceline docs security",
		"as in docs/reference/cli.md#exit-codes. Retry":   "; to read the page: paceline docs 'reference/cli#exit-codes'",
		"delete mydocs/a.md":                              "",
		"delete /srv/docs/a.md":                           "",
	} {
		if got := output.WithDocsCommand(hint); got != hint+added {
			t.Errorf("got %q, want %q", got, hint+added)
		}
	}
}
