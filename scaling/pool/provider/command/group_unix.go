//go:build unix

package command

import (
	"fmt"
	"os/exec"
	"syscall"

	"github.com/pacelinehq/paceline/internal/sys/spawn"
)

// runInGroup runs a command in a process group that ends with the call, even if the node is killed. Otherwise a
// script's children could create a machine long after the cluster has given it up.
//
// The group's leader is a shell that kills the group at the end of its input, which only this process holds open.
func runInGroup(cmd *exec.Cmd) error {
	guard := exec.Command("/bin/sh", "-c", "trap '' HUP INT TERM; read -r _; kill -KILL 0")
	guard.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}

	lifeline, err := guard.StdinPipe()
	if err != nil {
		return err
	}
	if err := spawn.Start(guard); err != nil {
		return fmt.Errorf("cannot start a shell: %w", err)
	}

	// The group's ID is not reused before the guard has been waited for.
	killGroup := func() error { return syscall.Kill(-guard.Process.Pid, syscall.SIGKILL) }
	defer func() {
		_ = killGroup()
		_ = lifeline.Close()
		_ = guard.Wait() // it was killed
	}()

	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pgid: guard.Process.Pid}
	cmd.Cancel = killGroup
	return spawn.Run(cmd)
}
