package harness

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/pacelinehq/paceline/internal/sys/spawn"
)

// killLimit is how long a killed process may take to disappear.
const killLimit = 45 * time.Second

// Process is one run of a program. A nil Process was never started: it does not run, and ending it does nothing.
type Process struct {
	cmd    *exec.Cmd
	log    string
	exited chan struct{}
}

// Start runs a command. Its output is appended to the file log, unless the command directs it elsewhere.
func Start(cmd *exec.Cmd, log string) (*Process, error) {
	file, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, err
	}
	defer file.Close() //nolint:errcheck // the child has its own copy

	if cmd.Stdout == nil {
		cmd.Stdout = file
	}
	if cmd.Stderr == nil {
		cmd.Stderr = file
	}
	if err := spawn.Start(cmd); err != nil {
		return nil, err
	}

	p := &Process{cmd: cmd, log: log, exited: make(chan struct{})}
	go func() {
		_ = cmd.Wait() // ExitCode has the result
		close(p.exited)
	}()
	return p, nil
}

// Pid returns the ID of the process.
func (p *Process) Pid() int { return p.cmd.Process.Pid }

// Exited is closed when the process has exited.
func (p *Process) Exited() <-chan struct{} { return p.exited }

// ExitCode returns the status of a process that has exited, or -1 if a signal ended it.
func (p *Process) ExitCode() int { return p.cmd.ProcessState.ExitCode() }

// Running reports whether the process was started and has not exited.
func (p *Process) Running() bool {
	if p == nil {
		return false
	}

	select {
	case <-p.exited:
		return false
	default:
		return true
	}
}

// Signal sends a signal. It fails if the process does not run.
func (p *Process) Signal(sig os.Signal) error {
	if p == nil {
		return errors.New("the process was never started")
	}
	return p.cmd.Process.Signal(sig)
}

// Wait waits until the process has exited.
func (p *Process) Wait(limit time.Duration) error {
	select {
	case <-p.exited:
		return nil
	case <-time.After(limit):
		return fmt.Errorf("process %d did not exit within %s; its log is %s", p.Pid(), limit, p.log)
	}
}

// Kill ends the process with SIGKILL if it runs, and waits for its exit. An agent's instances keep running.
func (p *Process) Kill() error {
	if !p.Running() {
		return nil
	}

	_ = p.cmd.Process.Kill() // fails only if it has just exited
	return p.Wait(killLimit)
}

// Stop sends SIGTERM if the process runs, even if it is frozen, and kills it after the grace period.
func (p *Process) Stop(grace time.Duration) error {
	if !p.Running() {
		return nil
	}

	p.resume()
	if p.Signal(syscall.SIGTERM) == nil && p.Wait(grace) == nil {
		return nil
	}
	return p.Kill()
}

// Await is [Poll] for something that the process has to do. It gives up when the process exits,
// and its error has the end of the log.
func (p *Process) Await(ctx context.Context, limit time.Duration, try func() error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	err := Poll(ctx, limit, 100*time.Millisecond, func() error {
		if !p.Running() {
			cancel()
		}
		return try()
	})
	if err == nil {
		return nil
	}

	if !p.Running() {
		err = fmt.Errorf("the process has exited with status %d: %w", p.ExitCode(), err)
	}
	return fmt.Errorf("%w\nthe end of %s:\n%s", err, p.log, Tail(p.log, 100))
}

// Poll calls try until it succeeds, the time is up or ctx ends, and returns its last result.
func Poll(ctx context.Context, limit, pause time.Duration, try func() error) error {
	deadline := time.Now().Add(limit)
	for {
		err := try()
		if err == nil || time.Now().After(deadline) {
			return err
		}

		select {
		case <-ctx.Done():
			return err
		case <-time.After(pause):
		}
	}
}

// Tail returns the last lines of a file, or why it cannot be read.
func Tail(file string, lines int) string {
	text, err := os.ReadFile(file)
	if err != nil {
		return err.Error()
	}
	return LastLines(string(text), lines)
}

// LastLines returns the last lines of a text.
func LastLines(text string, count int) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	return strings.Join(lines[max(0, len(lines)-count):], "\n")
}
