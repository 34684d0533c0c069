//go:build linux

package e2e_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// TestGettingStartedGuide runs the commands of docs/getting-started.md as they are printed.
func TestGettingStartedGuide(t *testing.T) {
	t.Parallel()
	// Instances search the system's directories, not the test's PATH.
	tier.RequireProgram(t, python)

	// The README's reader has logged in to a cluster, which must get none of these commands.
	const login = `export PACELINE_LOGIN_FILE=$PWD/login.json
echo '{"endpoints": ["https://127.0.0.1:17700"], "token": "of-production"}' >login.json
`
	out := runGuide(t, "../docs/getting-started.md", login)

	if !strings.Contains(out, `{"items": ["tea", "MILK"]}`) {
		t.Errorf("the edited cart is missing in\n%s", out)
	}

	served := regexp.MustCompile(`Hello, version \d`).FindAllString(out, -1)
	if want := []string{"Hello, version 1", "Hello, version 2", "Hello, version 2"}; !slices.Equal(served, want) {
		t.Errorf("served %q, want %q, in\n%s", served, want, out)
	}
	if !strings.Contains(out, "No module named http.sever") {
		t.Errorf("the broken version's error is missing in\n%s", out)
	}
}
