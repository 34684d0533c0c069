//go:build linux

package e2e_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestInstanceUser runs a node as root in a directory that only root may enter,
// with a binary in another such one.
func TestInstanceUser(t *testing.T) {
	t.Parallel()
	inCI(t)
	needs(t)
	f := newFleet(t, 1)
	must(t, os.Chmod(f.dir, 0o700))
	f.startAll()
	f.whole()
	group(t, f, "web", 1, 1, sample())
	var home string
	for id, pid := range f.pids("web") {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
		must(t, err)
		for _, want := range []string{"Uid:\t65534\t65534\t65534\t65534\n", "Gid:\t65534\t", "CapEff:\t0000000000000000\n", "NoNewPrivs:\t1\n"} {
			if !strings.Contains(string(status), want) {
				t.Errorf("lacks %q:\n%s", want, status)
			}
		}
		home, err = os.Readlink(filepath.Join(f.nodes[0].dir, "instances", id, "work"))
		must(t, err)
	}
	_, err := f.any().DeleteGroup(t.Context(), "web")
	must(t, err)
	eventually(t, settleDeadline, "the end of its working directory", func() error {
		if _, err := os.Stat(home); !os.IsNotExist(err) {
			return fmt.Errorf("%s is there: %w", home, err)
		}
		return nil
	})
}
