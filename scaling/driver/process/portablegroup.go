//go:build unix

package process

import (
	"fmt"
	"io"
	"os/exec"
	"sync"
	"syscall"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/spawn"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// guardScript ignores the stop signals, reports that, and waits for the end of its input, which only the node holds open.
// It then kills its own process group, and that of the first process if it has made one, as timeout(1) does.
const guardScript = `trap '' HUP INT QUIT TERM USR1 USR2; echo; read -r first; read -r _; kill -s KILL -- ${first:+-$first} 0`

// guardedGroup is a process group that ends with the node, even after SIGKILL. Its leader is a shell, the guard.
type guardedGroup struct {
	guard, first *exec.Cmd
	lifeline     io.WriteCloser
	// exited is closed when the first process has exited.
	exited chan struct{}

	// Until the guard is reaped, no other group can get its number.
	mu     sync.Mutex
	reaped bool
}

// startGuarded starts a command in a new group. The caller calls [guardedGroup.wait].
func startGuarded(first *exec.Cmd) (*guardedGroup, error) {
	g := &guardedGroup{first: first, exited: make(chan struct{})}
	if err := g.startGuard(); err != nil {
		return nil, fsm.Errorf(fsm.Unavailable, "driver", Name, "cannot start a shell to guard the process: %v", err)
	}

	first.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pgid: g.id()}
	if err := spawn.Start(first); err != nil {
		g.end()
		return nil, unusable(first.Args[0], err)
	}
	_, _ = fmt.Fprintln(g.lifeline, first.Process.Pid) // fails only if the program has killed its group

	go func() {
		_ = first.Wait() // ProcessState has the result
		close(g.exited)
	}()
	return g, nil
}

// startGuard returns once the guard ignores signals.
func (g *guardedGroup) startGuard() (err error) {
	g.guard = &exec.Cmd{
		Path: "/bin/sh", Args: []string{"sh", "-c", guardScript, "paceline-guard"},
		Dir: "/", Env: []string{}, SysProcAttr: &syscall.SysProcAttr{Setpgid: true},
	}

	g.lifeline, err = g.guard.StdinPipe()
	if err != nil {
		return err
	}
	ready, err := g.guard.StdoutPipe()
	if err != nil {
		return err
	}
	if err := spawn.Start(g.guard); err != nil {
		return err
	}

	_, err = ready.Read(make([]byte, 1))
	if err != nil {
		g.end()
	}
	return err
}

func (g *guardedGroup) id() int { return g.guard.Process.Pid }

func (g *guardedGroup) signalFirst(sig syscall.Signal) {
	_ = g.first.Process.Signal(sig) // it may have exited
}

func (g *guardedGroup) signalAll(sig syscall.Signal) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.reaped {
		return
	}

	// Either group may be empty.
	_ = syscall.Kill(-g.id(), sig)
	if first := g.first.Process; first != nil {
		_ = syscall.Kill(-first.Pid, sig)
	}
}

func (g *guardedGroup) kill() { g.signalFirst(syscall.SIGKILL) }

// wait returns how the first process has exited, after it has killed the others.
func (g *guardedGroup) wait() driver.Exit {
	<-g.exited
	g.end()

	state := g.first.ProcessState
	if state == nil {
		return driver.Exit{At: now()}
	}

	status, _ := state.Sys().(syscall.WaitStatus)
	if status.Signaled() {
		return driver.Exit{At: now(), Known: true, Signal: signalName(status.Signal())}
	}
	return driver.Exit{At: now(), Known: true, Code: status.ExitStatus()}
}

// end kills the group and reaps its guard.
func (g *guardedGroup) end() {
	g.signalAll(syscall.SIGKILL)

	g.mu.Lock()
	defer g.mu.Unlock()
	g.reaped = true
	_ = g.guard.Wait() // it was killed
}
