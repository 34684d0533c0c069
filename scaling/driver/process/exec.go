//go:build linux

package process

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/fsm"
)

// Exec implements [driver.Driver]: the command runs beside the instance, with
// its environment and as its user, and is killed with its children when ctx
// ends. It must be in the artifact or on the allow-list.
func (d *Driver) Exec(ctx context.Context, id string, argv []string) error {
	i, err := d.get(id)
	if err != nil {
		return err
	}
	if i.over() {
		return fsm.Errorf(fsm.Conflict, "instance", id, "has exited")
	}
	if len(argv) == 0 {
		return fsm.Errorf(fsm.Invalid, "instance", id, "no command to execute")
	}
	u, err := userOf(i.record())
	if err != nil {
		return fsm.Errorf(fsm.Unavailable, "instance", id, "cannot be checked: %v", err)
	}
	artifact := i.record().Artifact
	file, err := d.resolve(artifact, argv[0])
	if err == nil {
		err = u.checkReadable(argv[0], file)
	}
	if err != nil {
		return notChecked(err)
	}
	home := homeOf(i.dir)
	if _, err := os.Lstat(home); errors.Is(err, fs.ErrNotExist) && !u.own() {
		// Somebody has cleaned the directory for temporary files. If this fails, the check says so.
		_ = as(u.uid, u.gid, func() error { return os.MkdirAll(home, 0o700) })
	}
	out := &capped{limit: maxExecOutput}
	cmd := exec.CommandContext(ctx, d.execPath(artifact, file))
	cmd.Args, cmd.Env, cmd.Dir = argv, i.environ(), cmp.Or(artifact, home)
	cmd.Stdout, cmd.Stderr = out, out
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return unix.Kill(-cmd.Process.Pid, unix.SIGKILL) }
	cmd.WaitDelay = time.Second
	confined, err := d.confine(artifact, i.ownPaths()...)
	if isNodeFault(err) {
		return notChecked(err)
	}
	if err != nil {
		return fsm.Errorf(fsm.Unavailable, "instance", id, "cannot be checked: %v", err)
	}
	defer confined.close()
	lineage := i.record().Lineage
	err = u.start(cmd.SysProcAttr, confined, func() error { return forkWithLineage(lineage, cmd.Start) })
	if err == nil {
		raiseOOMScore(cmd.Process.Pid)
		d.lower(cmd.Process.Pid)
		err = cmd.Wait()
	}
	if err != nil {
		return execError(ctx, argv[0], err, out)
	}
	return nil
}

// environ is the environment that the instance was started with. It is not on
// disk, since it may hold secrets; an adopted process tells it.
func (i *instance) environ() []string {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.env != nil {
		return i.env
	}
	b, err := readEnviron(i.rec.PID)
	if err != nil {
		return marks(i.dir, i.id)
	}
	return strings.Split(string(bytes.TrimRight(b, "\x00")), "\x00")
}
