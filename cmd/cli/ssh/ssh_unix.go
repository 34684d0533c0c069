//go:build unix

package ssh

import (
	"fmt"
	"os"
	"os/exec"
	"syscall"

	"github.com/pacelinehq/paceline/internal/sys/fileowner"
)

// socketDir returns the user's private directory for the sockets of connections, or "" if another user could reach into it.
// It is not below the home directory or $TMPDIR, because a socket's path is limited to about 100 bytes.
func socketDir() string {
	dir := fmt.Sprintf("/tmp/paceline-ssh-%d", os.Geteuid())
	_ = os.Mkdir(dir, 0o700) // it usually exists
	return ifPrivate(dir)
}

// ifPrivate returns dir if it is a directory that only this user can enter, and otherwise "".
func ifPrivate(dir string) string {
	info, err := os.Lstat(dir)
	if err != nil {
		return ""
	}

	uid, _, _ := fileowner.Of(info)
	if !info.IsDir() || info.Mode().Perm() != 0o700 || uid != os.Geteuid() {
		return ""
	}
	return dir
}

// leaveTerminal runs a command in its own session. The ssh of a jump host then cannot prompt, and Ctrl-C leaves a tunnel open for the
// requests that follow it.
func leaveTerminal(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} }
