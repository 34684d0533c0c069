//go:build linux

package e2e_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// maxIdleRSS is the budget for the resident memory of an idle node, in MiB. It is this
// budget, not the size of the binary, that limits what a node may link and start.
const maxIdleRSS = 48

// TestIdleMemory watches the nodes of an idle cluster over several evaluations of the policies.
func TestIdleMemory(t *testing.T) {
	tier.Require(t, tier.Bench)
	t.Parallel()
	f := newFleet(t, 3)
	binary := copyByPages(t, f.dir)
	for _, n := range f.nodes {
		n.binary = binary
	}
	f.startAll()
	f.whole()

	peak := map[string]float64{}
	tick := time.NewTicker(500 * time.Millisecond)
	defer tick.Stop()
	for range 20 {
		<-tick.C
		for _, n := range f.nodes {
			peak[n.name] = max(peak[n.name], residentMiB(t, n.process.Pid()))
		}
	}

	for name, rss := range peak {
		t.Logf("%s: %.1f MiB", name, rss)
		if rss > maxIdleRSS {
			t.Errorf("idle node %s has an RSS of %.1f MiB, at most %d are allowed", name, rss, maxIdleRSS)
		}
	}
}

// copyByPages copies the binary under test into dir, one page per write, and returns the copy's path.
//
// Linux may cache a file in blocks of many pages, depending on how the file was last written or
// read, and maps a whole block at the first access. A node's RSS then includes most of the binary,
// whether the node uses it or not: the same node shows up to 7 MiB more. The copy is cached in single pages.
func copyByPages(t *testing.T, dir string) string {
	t.Helper()
	path := filepath.Join(dir, "paceline")

	// If this process wrote the file, the children of parallel tests could keep it open, and busy.
	dd := exec.Command("dd", "if="+os.Getenv(binEnv), "of="+path, fmt.Sprintf("bs=%d", os.Getpagesize()))
	if out, err := dd.CombinedOutput(); err != nil {
		t.Fatalf("copying the binary: %v\n%s", err, out)
	}

	must(t, os.Chmod(path, 0o755))
	return path
}

// residentMiB returns the resident memory of a process, which must be running.
func residentMiB(t *testing.T, pid int) float64 {
	t.Helper()
	statm, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	must(t, err)

	var size, resident int
	_, err = fmt.Sscan(string(statm), &size, &resident)
	must(t, err)
	if resident == 0 {
		t.Fatalf("process %d has exited", pid)
	}
	return float64(resident*os.Getpagesize()) / (1 << 20)
}
