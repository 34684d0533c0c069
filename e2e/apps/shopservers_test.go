//go:build linux

package apps_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

// processInfo is what /proc says of a process.
type processInfo struct {
	name   string
	parent int
}

// allProcesses returns the machine's processes by their IDs, those in containers too.
func allProcesses() map[int]processInfo {
	all := map[int]processInfo{}
	entries, _ := os.ReadDir("/proc")
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}

		raw, _ := os.ReadFile("/proc/" + e.Name() + "/stat") // "PID (NAME) STATE PARENT …"
		stat := string(raw)
		nameEnd := strings.LastIndex(stat, ")")
		if nameEnd < 0 { // it has ended
			continue
		}

		parent, _ := strconv.Atoi(strings.Fields(stat[nameEnd:])[2])
		all[pid] = processInfo{name: stat[strings.Index(stat, "(")+1 : nameEnd], parent: parent}
	}
	return all
}

// findServers returns the PostgreSQL servers by the system identifier of their data directory.
// A backend that has outlived its server can still write, so it counts as one.
func findServers() map[string][]int {
	servers := map[string][]int{}
	all := allProcesses()
	for pid, p := range all {
		if p.name != "postgres" || all[p.parent].name == "postgres" {
			continue
		}

		control, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cwd/global/pg_control", pid))
		if len(control) >= 8 {
			system := strconv.FormatUint(binary.NativeEndian.Uint64(control), 10)
			servers[system] = append(servers[system], pid)
		}
	}
	return servers
}

// serverWatcher looks for databases with two servers.
type serverWatcher struct {
	// mu is also held during a power cut, whose kills make orphans for a moment.
	mu      sync.Mutex
	doubled map[string][]int // by system identifier
}

func (w *serverWatcher) run(ctx context.Context) {
	for async.Sleep(ctx, 50*time.Millisecond) {
		w.scan()
	}
}

func (w *serverWatcher) scan() {
	w.mu.Lock()
	defer w.mu.Unlock()

	for system, pids := range findServers() {
		if len(pids) < 2 {
			continue
		}

		// A scan is not atomic. Those that are in two scans have lived at the same time.
		again := findServers()[system]
		pids = slices.DeleteFunc(pids, func(pid int) bool { return !slices.Contains(again, pid) })
		if len(pids) > 1 {
			w.doubled[system] = pids
		}
	}
}

// check reports whether a database has ever had two servers.
func (w *serverWatcher) check(system string) error {
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.doubled[system] != nil {
		return fmt.Errorf("the servers %v ran at the same time on copies of one volume", w.doubled[system])
	}
	return nil
}
