//go:build linux

package process_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/process"
)

// Two instances and the node's files, all of one user: an instance has its own secret, and
// gets at nothing of the others.
func TestInstancesAreKeptApart(t *testing.T) {
	needRoot(t)
	data, err := os.MkdirTemp("/var/lib", "paceline-test-") // a place where instances cannot make files
	if err != nil {
		t.Skip(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(data) })
	key := filepath.Join(data, "node.key")
	must(t, os.WriteFile(key, []byte("the node's key"), 0o644)) // the permissions do not help
	must(t, os.Chmod(data, 0o755))
	n := open(t, asNobody, func(c *process.Config) {
		c.Dir, c.Private, c.Allow = filepath.Join(data, "instances"), []string{data}, []string{"/bin/sh", "/"}
	})
	shell := func(id, script string) driver.Spec {
		s := sample(id, "-c", script)
		s.Command, s.Files = "/bin/sh", map[string][]byte{"password": []byte("the secret of " + id)}
		return s
	}
	bank := n.run(t, shell("bank", "echo $PACELINE_SECRETS; exec sleep 60"))
	secrets := strings.TrimSpace(strings.SplitN(n.output(t, "bank", "paceline-bank"), "\n", 2)[0])
	n.run(t, shell("shop", fmt.Sprintf(`
try() { if "$@" > /dev/null 2>&1; then echo "can $*"; else echo "cannot $*"; fi; }
try head -c1 $PACELINE_SECRETS/password
try head -c1 /etc/passwd
try head -c1 /proc/self/environ
echo x > $HOME/file; try head -c1 $HOME/file
echo x > $TMPDIR/file; try head -c1 $TMPDIR/file
try head -c1 %[1]s
try head -c1 %[2]s/password
try head -c1 /proc/%[3]d/environ
try kill -0 %[3]d
try sh -c ": > %[4]s/bank/output"
try head -c1 %[4]s/bank/log
echo can reopen /proc/self/fd/2 > /dev/stderr
echo done; exec sleep 60`, key, secrets, bank.PID, n.cfg.Dir)))
	out := n.output(t, "shop", "done")
	for line := range strings.SplitSeq(strings.TrimSpace(out), "\n") {
		own := strings.Contains(line, "paceline-shop") || strings.Contains(line, "/etc/") || strings.Contains(line, "/self/") || strings.Contains(line, "/file")
		if line != "done" && own != strings.HasPrefix(line, "can ") {
			t.Errorf("the instance says: %s", line)
		}
	}
	if t.Failed() || strings.Count(out, "cannot") != 6 || !strings.Contains(out, "can reopen") {
		t.Errorf("all it says:\n%s", out)
	}
}

func TestExposedFiles(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	data := dir + "/data"
	if err != nil || os.MkdirAll(data+"/key", 0o700) != nil || os.Mkdir(data+"2", 0o700) != nil || os.Symlink(data+"2", data+"/link") != nil {
		t.Fatal("the files cannot be made")
	}
	for file, want := range map[string]bool{data: false, data + "/key": false, data + "2": true, data + "/link": true} {
		if process.ExposesBeside(data, file, 0) != want || process.ExposesBeside(data, file, os.Geteuid()+1) {
			t.Errorf("%s: want %t for the node's user, and false for another", file, want)
		}
	}
}

// A backup directory is hidden too. One that cannot be hidden must not expose the data directory.
func TestAlsoPrivate(t *testing.T) {
	needRoot(t)
	root, err := os.MkdirTemp("/var/lib", "paceline-test-")
	if err != nil {
		t.Skip(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(root) })
	must(t, os.Chmod(root, 0o755))

	for also, want := range map[string]string{"backups": "0 readable", "unmounted": "1 readable"} {
		data, backups := filepath.Join(root, "data-"+also), filepath.Join(root, "backups")
		for _, dir := range []string{data, backups} {
			must(t, os.MkdirAll(dir, 0o755))
			must(t, os.WriteFile(dir+"/file", []byte("x"), 0o644))
		}

		n := open(t, asNobody, func(c *process.Config) {
			c.Dir, c.Private, c.Allow = filepath.Join(data, "instances"), []string{data}, []string{"/bin/sh"}
			c.AlsoPrivate = filepath.Join(root, also)
		})
		spec := sample("reader-"+also, "-c", fmt.Sprintf("echo $(cat %s/file %s/file | wc -c) readable; exec sleep 60", data, backups))
		spec.Command = "/bin/sh"
		n.run(t, spec)

		if out := n.output(t, spec.ID, "readable"); !strings.Contains(out, want) {
			t.Errorf("with %s, the instance says: %s", also, out)
		}
	}
}
