//go:build linux

package apps_test

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// process is a program that runs beside the test.
type process struct {
	cmd    *exec.Cmd
	exited chan struct{}
}

// start runs a program until the test ends, and appends its output to NAME.log.
func (c *cluster) start(name string, cmd *exec.Cmd) *process {
	log, err := os.OpenFile(filepath.Join(c.dir, name+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	must(c.t, err)
	defer log.Close() //nolint:errcheck // the child has its own copy

	cmd.Env = append(c.environment(), cmd.Env...)
	cmd.SysProcAttr = cmp.Or(cmd.SysProcAttr, &syscall.SysProcAttr{})
	cmd.SysProcAttr.Setsid = true // so that Ctrl-C reaches only the test
	cmd.Stderr = log
	if cmd.Stdout == nil {
		cmd.Stdout = log
	}
	must(c.t, cmd.Start())

	p := &process{cmd: cmd, exited: make(chan struct{})}
	go func() {
		_ = cmd.Wait()
		close(p.exited)
	}()
	return p
}

func (p *process) hasExited() bool {
	select {
	case <-p.exited:
		return true
	default:
		return false
	}
}

// adoptOrphans makes this process the parent of descendants that lose theirs, as instances do
// when their node stops. When the test ends, it kills all its descendants.
func adoptOrphans(t *testing.T) {
	must(t, unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0))

	t.Cleanup(func() {
		must(t, poll(context.Background(), cleanupTime, func() error {
			pids := children()
			for _, pid := range pids {
				_ = syscall.Kill(pid, syscall.SIGKILL)
				_, _ = syscall.Wait4(pid, nil, syscall.WNOHANG, nil)
			}

			if len(pids) > 0 { // their children are ours in the next round
				return fmt.Errorf("cannot kill the processes %v", pids)
			}
			return nil
		}))
	})
}

// children returns the IDs of this process's children.
func children() []int {
	parent := fmt.Sprintf("\nPPid:\t%d\n", os.Getpid())
	files, _ := filepath.Glob("/proc/[0-9]*/status")

	var pids []int
	for _, file := range files {
		status, err := os.ReadFile(file)
		if err != nil || !strings.Contains(string(status), parent) {
			continue
		}

		pid, err := strconv.Atoi(filepath.Base(filepath.Dir(file)))
		if err == nil {
			pids = append(pids, pid)
		}
	}
	return pids
}
