//go:build linux

package e2e_test

import (
	"bufio"
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
)

// How the starved cluster is measured.
const (
	busyLoops   = 8
	starveRate  = 20 // writes a second
	longestGaps = 5  // printed
)

// burn runs programs beside the nodes that take all the CPU time they get.
func (f *fleet) burn(count int) {
	f.t.Helper()
	var pids []int
	for _, n := range f.nodes {
		pids = append(pids, n.process.Pid())
	}
	for range count {
		cmd := exec.Command("sh", "-c", "while :; do :; done")
		cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
		must(f.t, cmd.Start())
		pids = append(pids, cmd.Process.Pid)
		f.t.Cleanup(func() {
			_ = cmd.Process.Kill()
			_ = cmd.Wait()
		})
	}
	f.level(pids)
}

// level puts processes into one cgroup: the kernel otherwise gives each session
// the same time, however many programs run in it.
func (f *fleet) level(pids []int) {
	f.t.Helper()
	for _, base := range []string{"/sys/fs/cgroup/cpu", "/sys/fs/cgroup"} {
		root := filepath.Join(base, "cgroup.procs")
		dir, err := os.MkdirTemp(base, "paceline-e2e-")
		if err != nil {
			continue
		}
		f.t.Cleanup(func() {
			for _, pid := range pids {
				_ = os.WriteFile(root, []byte(strconv.Itoa(pid)), 0o644)
			}
			eventually(f.t, exitDeadline, "an empty cgroup", func() error { return os.Remove(dir) })
		})
		for _, pid := range pids {
			must(f.t, os.WriteFile(filepath.Join(dir, "cgroup.procs"), []byte(strconv.Itoa(pid)), 0o644))
		}
		return
	}
	f.t.Log("without rights on cgroups the nodes do not compete with the busy loops as equals")
}

// clusterMetric reads a series without labels of the node's cluster.
func (n *node) clusterMetric(name string) (float64, error) {
	return n.metric("paceline_cluster_" + name)
}

// metric reads a series without labels.
func (n *node) metric(name string) (float64, error) {
	ctx, cancel := n.ctx(attemptDeadline)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.api()+"/metrics", nil)
	if err != nil {
		return 0, err
	}
	resp, err := n.http.Do(req)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close() //nolint:errcheck // read to its end
	lines := bufio.NewScanner(resp.Body)
	for lines.Scan() {
		if v, ok := strings.CutPrefix(lines.Text(), name+" "); ok {
			return strconv.ParseFloat(v, 64)
		}
	}
	return 0, fmt.Errorf("%s has no series %s: %v", n.name, name, lines.Err())
}

// gains is how often any node has become the leader.
func (f *fleet) gains() (sum float64) {
	f.t.Helper()
	for _, n := range f.nodes {
		v, err := n.clusterMetric("leader_gains_total")
		must(f.t, err)
		sum += v
	}
	return sum
}

// gap is a time without an acknowledged write.
type gap struct {
	from time.Time
	d    time.Duration
}

// TestMeasureStarved prints how often the leader changes, and how long writes
// stand still, while other programs take all the CPU time that they get. It
// asserts that every write is answered, and no times.
func TestMeasureStarved(t *testing.T) {
	full(t)
	span := time.Duration(trials(10)) * time.Minute
	f := running(t, 3)
	f.burn(busyLoops)
	before := f.gains()
	var mu sync.Mutex
	var acks []time.Time
	var took []time.Duration
	var wg sync.WaitGroup
	begun := time.Now()
	tick := time.NewTicker(time.Second / starveRate)
	defer tick.Stop()
	for k := 0; time.Since(begun) < span; k++ {
		wg.Go(func() {
			at := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), opDeadline)
			defer cancel()
			if _, err := put(ctx, f.nodes[k%len(f.nodes)].cli(), fmt.Sprintf("s-%d", k%100), "v", client.Once()); err != nil {
				t.Errorf("a write failed %v after the start: %v", time.Since(begun), err)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			acks, took = append(acks, time.Now()), append(took, time.Since(at))
		})
		<-tick.C
	}
	wg.Wait()
	slices.SortFunc(acks, time.Time.Compare)
	gaps, last := []gap{}, begun
	for _, at := range acks {
		gaps, last = append(gaps, gap{last, at.Sub(last)}), at
	}
	slices.SortFunc(gaps, func(a, b gap) int { return int(b.d - a.d) })
	slices.Sort(took)
	t.Logf("%d busy loops beside 3 nodes for %v: leaders elected %.0f; %d writes, median %s, p99 %s, max %s", busyLoops, span,
		f.gains()-before, len(acks), ms(took[len(took)/2]), ms(took[len(took)*99/100]), ms(took[len(took)-1]))
	for _, g := range gaps[:min(longestGaps, len(gaps))] {
		t.Logf("no write was acknowledged for %s from %s on", ms(g.d), g.from.Format("15:04:05.000"))
	}
}
