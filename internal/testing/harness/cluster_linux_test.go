package harness_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/harness"
)

// outcome is a test that has passed or failed.
type outcome struct {
	testing.TB
	failed bool
}

func (o outcome) Failed() bool { return o.failed }

// plantInstance records a process as an instance of node n1 in dir. The process is that instance only if marked is its ID.
func plantInstance(t *testing.T, dir, id, marked string) *harness.Process {
	own := harness.NewCluster(t)
	p := startShell(t, own, "PACELINE_INSTANCE="+marked+` exec /bin/sh -c 'trap "exit 7" TERM; echo up; while sleep 0.1; do :; done'`)

	dir = filepath.Join(dir, "n1/instances", id)
	must(t, os.MkdirAll(dir, 0o755))
	must(t, os.WriteFile(filepath.Join(dir, "state.json"), fmt.Appendf(nil, `{"id":%q,"pid":%d}`, id, p.Pid()), 0o644))
	must(t, os.Chmod(dir, 0o555))
	t.Cleanup(func() { _ = os.Chmod(dir, 0o755) })
	return p
}

func TestCloseEndsWhatTheClusterRan(t *testing.T) {
	for _, failed := range []bool{false, true} {
		c := harness.NewClusterIn(outcome{t, failed}, t.TempDir())
		agent := startShell(t, c, "echo up; exec sleep 600")
		instance := plantInstance(t, c.Dir, "a", "a")
		unrelated := plantInstance(t, c.Dir, "b", "other") // it has got the PID of an instance

		c.Close()
		must(t, instance.Wait(patience))
		if agent.Running() {
			t.Error("the agent still runs")
		}

		must(t, unrelated.Signal(syscall.SIGTERM))
		must(t, unrelated.Wait(patience))
		if unrelated.ExitCode() != 7 {
			t.Error("a process that is no instance was killed")
		}

		_, err := os.Stat(c.Log("sh"))
		if kept := err == nil; kept != failed {
			t.Errorf("failed = %v, but the log is kept = %v", failed, kept)
		}
	}
}

func TestKillDescendants(t *testing.T) {
	must(t, harness.AdoptOrphans())
	c := harness.NewCluster(t)
	parent := c.Start("sh", exec.Command("/bin/sh", "-c", "(sleep 600; :) &"))
	must(t, parent.Wait(patience))

	orphans := harness.Children(os.Getpid())
	var grandchildren []int
	must(t, harness.Poll(t.Context(), patience, time.Millisecond, func() error {
		for _, pid := range orphans {
			grandchildren = append(grandchildren, harness.Children(pid)...)
		}
		if len(grandchildren) == 0 {
			return errors.New("no orphan has a child")
		}
		return nil
	}))

	must(t, harness.KillDescendants())
	for _, pid := range slices.Concat(orphans, grandchildren) {
		if syscall.Kill(pid, 0) == nil {
			t.Errorf("process %d is left", pid)
		}
	}
}

func TestInstanceCgroups(t *testing.T) {
	got := harness.InstanceCgroups("4:memory:/user.slice\n1:cpu:/paceline/paceline-01A\n0::/paceline/paceline-01B\n3:pids:/paceline\n")
	if want := []string{"/sys/fs/cgroup/cpu/paceline/paceline-01A", "/sys/fs/cgroup/paceline/paceline-01B"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
