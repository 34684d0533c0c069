package tier

import (
	"os/exec"
	"testing"
)

// RequireProgram returns the path of an installed program, or skips the test.
// As root on Debian, .ci/run installs all programs, and fails if it finds this reason for a skip.
func RequireProgram(tb testing.TB, name string) string {
	tb.Helper()
	path, err := exec.LookPath(name)
	if err != nil {
		tb.Skipf("needs the program %s", name)
	}
	return path
}
