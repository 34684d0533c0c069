//go:build linux

package process_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/scaling/driver/process"
)

// leak starts more children than the limit of withFewTasks allows. A shell gives up when it cannot fork.
const leak = "for k in $(seq 30); do sleep 120 & done"

func withFewTasks(t *testing.T) func(*process.Config) {
	if !process.LimitsTasks() {
		t.Skip("no pids cgroup on this machine")
	}
	return func(c *process.Config) { c.Cgroup, c.Tasks = "", 10 }
}

// leakLater waits until the test touches "go": version 1 moves a process into its groups only after its start.
const leakLater = awaitFile + "echo ready; await go; " + leak

func (n *node) expectLeakIsStopped(t *testing.T, id string) {
	t.Helper()
	groups := n.groupsOf(t, id)
	n.touch(t, id, "go")
	if end := n.wait(t, id); !strings.Contains(end.Reason(), "reached its limit of processes and threads") {
		t.Errorf("got %s", end.Reason())
	}
	for _, dir := range groups {
		if _, err := os.Stat(dir); err == nil {
			t.Errorf("a group is left: %s", dir)
		}
	}
}

func TestTasksAreLimited(t *testing.T) {
	n := open(t, allowOnlyShell, withFewTasks(t))
	id := fmt.Sprint("leaks-", os.Getpid()) // all tests of the machine share the group's parent
	n.run(t, shellSpec(id, leakLater))
	n.output(t, id, "ready")
	n.expectLeakIsStopped(t, id)
}

func TestAConsoleSharesTheTaskLimit(t *testing.T) {
	n := open(t, allowOnlyShell, withFewTasks(t))
	n.run(t, shellSpec("host", "exec sleep 120"))
	_, wait := n.startConsole(t, leakLater)
	n.touch(t, "host", "go")
	if exit := wait(); exit.Code == 0 {
		t.Errorf("the console has started all its children: %+v", exit)
	}
}

func TestAnAdoptedInstanceGetsTheTaskLimit(t *testing.T) {
	n := open(t, allowOnlyShell, withFewTasks(t))
	n.ForgetPidsController() // as 0.4.0
	id := fmt.Sprint("adopted-", os.Getpid())
	n.run(t, shellSpec(id, leakLater))
	n.output(t, id, "ready")

	n.reopen(t)
	groups := n.groupsOf(t, id)
	n.reopen(t)
	if again := n.groupsOf(t, id); !slices.Equal(again, groups) {
		t.Errorf("after another restart its groups are %v, not %v", again, groups)
	}
	n.expectLeakIsStopped(t, id)
}

// A directory stands in for a delegated group of version 2.
func TestUnifiedTaskLimit(t *testing.T) {
	for controllers, want := range map[string]string{"cpu memory pids": "4096", "cpu memory": ""} {
		base := t.TempDir()
		offer := func(list string) {
			must(t, os.WriteFile(filepath.Join(base, "cgroup.controllers"), []byte(list+"\n"), 0o644))
		}
		read := func(path ...string) string {
			b, _ := os.ReadFile(filepath.Join(base, filepath.Join(path...)))
			return string(b)
		}

		offer("cpu memory")
		n := open(t, allowOnlyShell, func(c *process.Config) { c.Cgroup = base })
		old := filepath.Join(base, "paceline", "paceline-old")
		n.ForgetCgroups()
		n.run(t, shellSpec("old", "exec sleep 120"))
		must(t, os.MkdirAll(old, 0o755))
		must(t, os.WriteFile(filepath.Join(old, "cgroup.procs"), []byte(strconv.Itoa(n.pid(t, "old"))), 0o644))
		n.editRecord(t, "old", func(rec map[string]any) { rec["cgroup"] = []string{old} })

		offer(controllers)
		n.reopen(t)
		if got := read("paceline", "paceline-old", "pids.max"); got != want {
			t.Errorf("%s: the limit is %q", controllers, got)
		}
		for _, dir := range []string{".", "paceline"} {
			if got := read(dir, "cgroup.subtree_control"); strings.Contains(got, "+pids") != (want != "") {
				t.Errorf("%s: %s passes on %q", controllers, dir, got)
			}
		}
	}
}
