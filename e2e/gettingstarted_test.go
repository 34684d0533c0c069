//go:build linux

package e2e_test

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestGettingStartedGuide runs the commands of docs/getting-started.md as they are printed.
func TestGettingStartedGuide(t *testing.T) {
	t.Parallel()
	// Instances search the system's directories, not the test's PATH.
	if _, err := os.Stat("/usr/bin/python3"); err != nil {
		t.Skip("needs /usr/bin/python3")
	}

	out := runGuide(t, "../docs/getting-started.md", "")

	served := regexp.MustCompile(`Hello, version \d`).FindAllString(out, -1)
	if want := []string{"Hello, version 1", "Hello, version 2", "Hello, version 2"}; !slices.Equal(served, want) {
		t.Errorf("served %q, want %q, in\n%s", served, want, out)
	}
	if !strings.Contains(out, "No module named http.sever") {
		t.Errorf("the broken version's error is missing in\n%s", out)
	}
}
