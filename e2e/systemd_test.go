//go:build linux

package e2e_test

import (
	"os"
	"os/exec"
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
	full(t)
	if runtime.GOARCH != "amd64" {
		t.Skip("needs amd64")
	}

	withUnit(t, "trixie").inEmulator("unit.sh", "limits")
}

// TestSystemdUpgradeInPlace runs TestUpgradeInPlace in the machine, with a copy of the unit for each node.
func TestSystemdUpgradeInPlace(t *testing.T) {
	needs(t, "ldd", postgresBin+"/postgres") // Debian 12's, so it runs in the machine
	d := withUnit(t, "bookworm")

	self, err := os.Executable()
	must(t, err)
	d.add(self, "e2e.test")

	const pack = `{ ldd "$1"/postgres "$1"/initdb "$1"/psql | awk '$2 == "=>" {sub("^/lib", "/usr/lib", $3); print $3}' | sort -u
		echo "$1"; ls "$1"/../lib/*.so | xargs realpath; echo /usr/share/postgresql/15; } | tar -chf "$2" -T -`
	out, err := exec.Command("sh", "-ec", pack, "-", postgresBin, d.dir+"/check/postgres.tar").CombinedOutput()
	if err != nil {
		t.Fatalf("cannot pack PostgreSQL: %v: %s", err, out)
	}

	d.inContainer("upgrade.sh")
}

// withUnit returns a machine with the binary under test and the files of deploy/systemd.
func withUnit(t *testing.T, suite string) *debian {
	t.Helper()
	full(t)

	d := newDebian(t, suite)
	d.add(os.Getenv(binEnv), "paceline")
	d.add("../deploy/systemd", "systemd")

	return d
}
