//go:build linux

package e2e_test

import (
	"os"
	"runtime"
	"testing"
)

// TestSystemd installs deploy/systemd as docs/install.md says, and runs testdata/systemd/unit.sh
// under systemd 252 and 257.
func TestSystemd(t *testing.T) {
	for _, suite := range []string{"bookworm", "trixie"} {
		t.Run(suite, func(t *testing.T) { withUnit(t, suite).inContainer("unit.sh") })
	}
}

// TestSystemdWithCgroupV2 also requires CPU and memory limits. A container has the controllers for
// them only if its host does not use cgroup v1.
func TestSystemdWithCgroupV2(t *testing.T) {
	if os.Getenv("PACELINE_E2E_VM") == "" || runtime.GOARCH != "amd64" {
		t.Skip("`make test-systemd VM=1` runs it, on amd64")
	}

	withUnit(t, "trixie").inEmulator("unit.sh", "limits")
}

// withUnit returns a machine with the binary under test and the files of deploy/systemd.
func withUnit(t *testing.T, suite string) *debian {
	t.Helper()
	quick(t)
	if os.Getenv("PACELINE_E2E_SYSTEMD") == "" {
		t.Skip("`make test-systemd` runs it")
	}

	d := newDebian(t, suite)
	d.add(os.Getenv(binEnv), "paceline")
	d.add("../deploy/systemd", "systemd")

	return d
}
