//go:build linux

package e2e_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// bootDeadline is for a boot and all checks, in an emulator on a busy computer.
const bootDeadline = 25 * time.Minute

// passed is the last line of a check that has succeeded.
const passed = "ALL CHECKS PASSED"

// debian is a minimal Debian with its real systemd, which boots, runs one script and powers off.
// It has no network but loopback, and what it writes is gone afterwards.
type debian struct {
	t           *testing.T
	suite, root string
	// dir has the directory "check", which is /check in the machine.
	dir string
}

// newDebian prepares a machine of a release, with further packages. The first use of both downloads them.
func newDebian(t *testing.T, suite string, packages ...string) *debian {
	t.Helper()
	needs(t, "debootstrap", "systemd-nspawn", "unshare", "flock")

	d := &debian{t: t, suite: suite, dir: t.TempDir()}
	d.root = d.cached("debian-root.sh", packages...)
	d.add("testdata/systemd/.", ".")

	return d
}

// cached returns the path that a script in tools prints for the machine's release.
func (d *debian) cached(script string, args ...string) string {
	d.t.Helper()
	cmd := exec.CommandContext(d.t.Context(), "../tools/"+script, append([]string{d.suite}, args...)...)
	cmd.Stderr = os.Stderr

	out, err := cmd.Output()
	must(d.t, err)

	return strings.TrimSpace(string(out))
}

// add copies a file or a directory to /check/name.
func (d *debian) add(from, name string) {
	d.t.Helper()
	must(d.t, os.MkdirAll(filepath.Join(d.dir, "check"), 0o755))

	out, err := exec.Command("cp", "-RL", from, d.dir+"/check/"+name).CombinedOutput()
	if err != nil {
		d.t.Fatalf("cp: %v: %s", err, out)
	}
}

// inContainer runs /check/script in systemd-nspawn, with cgroup v2 and the controllers that this computer has there.
func (d *debian) inContainer(script string, args ...string) {
	d.t.Helper()
	d.boot("container", "", script, args)
}

// inEmulator runs /check/script under Debian's kernel in QEMU, with all of cgroup v2.
func (d *debian) inEmulator(script string, args ...string) {
	d.t.Helper()
	needs(d.t, "qemu-system-x86_64", "mke2fs", "apt-get")
	d.boot("emulator", d.cached("debian-kernel.sh"), script, args)
}

func (d *debian) boot(kind, kernel, script string, args []string) {
	d.t.Helper()
	command := fmt.Sprintf("bash /check/%s %s\n", script, strings.Join(args, " "))
	must(d.t, os.WriteFile(d.dir+"/check/command", []byte(command), 0o644))

	ctx, cancel := context.WithTimeout(d.t.Context(), bootDeadline)
	defer cancel()

	cmd := exec.CommandContext(ctx, "unshare", "--mount", "--net", "--pid", "--fork", "--mount-proc", "--kill-child",
		"bash", "testdata/systemd/boot.sh", kind, d.root, d.dir, kernel)
	cmd.WaitDelay = 5 * time.Second

	out, err := cmd.CombinedOutput()
	text := strings.ReplaceAll(string(out), "\r", "")
	if err != nil || !strings.Contains(text, "\n"+passed+"\n") {
		d.t.Fatalf("%s in Debian %s: %v:\n%s", script, d.suite, err, text)
	}

	d.t.Log(text)
}
