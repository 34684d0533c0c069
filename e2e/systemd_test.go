//go:build linux

package e2e_test

import (
	"os"
	"os/exec"
	"path/filepath"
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
	d.addPostgres()

	d.inContainer("upgrade.sh")
}

// TestSystemdIsolation installs the package on a machine with a Docker engine of its own, and runs testdata/systemd/isolation.sh.
func TestSystemdIsolation(t *testing.T) {
	full(t)
	needs(t, "make", "ldd", postgresBin+"/postgres")
	d := newDebian(t, "bookworm", "docker.io", "python3", "curl")

	d.add(filepath.Join(makeDist(t), distName+".deb"), "paceline.deb")
	d.addPostgres("/usr/bin/sh", "/usr/bin/grep")
	d.inContainer("isolation.sh")
}

// addPostgres packs this computer's PostgreSQL and further programs, with their libraries, as /check/postgres.tar.
func (d *debian) addPostgres(programs ...string) {
	d.t.Helper()
	const pack = `bin=$1 archive=$2
		shift 2
		{ ldd "$bin"/postgres "$bin"/initdb "$bin"/psql "$@" | grep -o '[[:space:]]/lib[^ ]*' | sed 's|.|/usr|' | sort -u
		printf '%s\n' "$bin" "$@"; ls "$bin"/../lib/*.so | xargs realpath; echo /usr/share/postgresql/15; } | tar -chf "$archive" -T -`

	args := append([]string{"-ec", pack, "-", postgresBin, d.dir + "/check/postgres.tar"}, programs...)
	out, err := exec.Command("sh", args...).CombinedOutput()
	if err != nil {
		d.t.Fatalf("cannot pack PostgreSQL: %v: %s", err, out)
	}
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
