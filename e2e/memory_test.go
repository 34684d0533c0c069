//go:build linux

package e2e_test

import (
	"fmt"
	"os"
	"testing"
	"time"
)

// maxIdleRSS is the budget for the resident memory of an idle node, in MiB. It is this
// budget, not the size of the binary, that limits what a node may link and start.
const maxIdleRSS = 48

// TestIdleMemory watches the nodes of an idle cluster over several evaluations of the policies.
func TestIdleMemory(t *testing.T) {
	quick(t)
	t.Parallel()
	f := running(t, 3)

	peak := map[string]float64{}
	tick := time.NewTicker(500 * time.Millisecond)
	defer tick.Stop()
	for range 20 {
		<-tick.C
		for _, n := range f.nodes {
			peak[n.name] = max(peak[n.name], residentMiB(t, n.cmd.Process.Pid))
		}
	}

	for name, rss := range peak {
		t.Logf("%s: %.1f MiB", name, rss)
		if rss > maxIdleRSS {
			t.Errorf("idle node %s has an RSS of %.1f MiB, at most %d are allowed", name, rss, maxIdleRSS)
		}
	}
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
