//go:build unix

package harness_test

import (
	"errors"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/harness"
)

const patience = 2 * time.Minute

// startShell runs a script, and returns once it has printed "up".
func startShell(t *testing.T, c *harness.Cluster, script string) *harness.Process {
	t.Helper()
	p := c.Start("sh", exec.Command("/bin/sh", "-c", script))
	must(t, p.Await(t.Context(), patience, func() error {
		if harness.Tail(c.Log("sh"), 1) != "up" {
			return errors.New("it is not up")
		}
		return nil
	}))
	return p
}

func TestStopReachesAFrozenProcess(t *testing.T) {
	p := startShell(t, harness.NewCluster(t), `trap 'exit 7' TERM; echo up; while sleep 0.1; do :; done`)
	must(t, p.Signal(syscall.SIGSTOP))

	must(t, p.Stop(patience))
	if p.Running() || p.ExitCode() != 7 {
		t.Errorf("running = %v, status %d; want the status of its handler", p.Running(), p.ExitCode())
	}
}

func TestStopKillsAfterTheGracePeriod(t *testing.T) {
	p := startShell(t, harness.NewCluster(t), `trap '' TERM; echo up; exec sleep 600`)

	must(t, p.Stop(time.Millisecond))
	if p.Running() || p.ExitCode() != -1 {
		t.Errorf("running = %v, status %d; want a killed process", p.Running(), p.ExitCode())
	}
}

func TestAwaitReportsAnExitWithTheLog(t *testing.T) {
	p := harness.NewCluster(t).Start("sh", exec.Command("/bin/sh", "-c", "echo no disk >&2; exit 3"))

	err := p.Await(t.Context(), 24*time.Hour, func() error { return errors.New("not ready") })
	for _, want := range []string{"status 3", "not ready", "no disk"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestProcessesGetTheProxyAndNoSettings(t *testing.T) {
	t.Setenv("PACELINE_TOKEN", "of the user")
	t.Setenv("HTTPS_PROXY", "of the user")
	c := harness.NewCluster(t)

	p := c.Start("sh", exec.Command("/bin/sh", "-c", `echo "HTTPS_PROXY=$HTTPS_PROXY$PACELINE_TOKEN"`))
	must(t, p.Wait(patience))
	if got, want := harness.Tail(c.Log("sh"), 1), c.Outside.Environment()[0]; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
