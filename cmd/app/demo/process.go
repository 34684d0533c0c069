package demo

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

// errExited marks the error of a program that should still run.
var errExited = errors.New("exited unexpectedly")

// maxErrorLines is how much of such a program's output is shown.
const maxErrorLines = 12

// process is a program that the demo runs and ends.
type process struct {
	name, log string
	cmd       *exec.Cmd
	exited    chan struct{}

	// onExit, if set, gets the program's own error when it exits before the demo is ending it.
	onExit func(error)
	ending atomic.Bool
}

// run starts the program. Its output goes to the end of the log file.
func (p *process) run(binary string, args ...string) error {
	log, err := os.OpenFile(p.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer log.Close() //nolint:errcheck // the child has its own copy
	cmd := exec.Command(binary, args...)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = ownGroup() // Ctrl-C is for the demo, which stops its processes itself
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("cannot start %s: %w", p.name, err)
	}
	p.cmd, p.exited = cmd, make(chan struct{})
	p.ending.Store(false)
	go func() {
		_ = cmd.Wait()
		if p.onExit != nil && !p.ending.Load() {
			p.onExit(fmt.Errorf("%s %w:\n%s", p.name, errExited, p.lastError()))
		}
		close(p.exited)
	}()
	return nil
}

// lastError returns what the program has printed after its last log record, such as an error or a panic.
func (p *process) lastError() string {
	log, err := os.ReadFile(p.log)
	if err != nil {
		return err.Error()
	}

	var lines []string
	for line := range strings.Lines(string(log)) {
		if strings.HasPrefix(line, "time=") {
			lines = nil
		} else if len(lines) < maxErrorLines {
			lines = append(lines, "  "+strings.TrimRight(line, "\n"))
		}
	}

	if len(lines) == 0 {
		return "  it printed no error, so it was probably killed"
	}
	return strings.Join(lines, "\n")
}

// kill ends the process as a crash does.
func (p *process) kill() error { return p.end(syscall.SIGKILL, 5*time.Second) }

// end sends a signal and waits until the process is gone.
func (p *process) end(sig os.Signal, patience time.Duration) error {
	if !p.running() {
		return nil
	}
	p.ending.Store(true)
	if err := p.cmd.Process.Signal(sig); err != nil {
		return err
	}
	select {
	case <-p.exited:
		return nil
	case <-time.After(patience):
		_ = p.cmd.Process.Kill()
		<-p.exited
		return fmt.Errorf("%s did not exit within %s and was killed", p.name, patience)
	}
}

func (p *process) running() bool {
	if p.cmd == nil {
		return false
	}
	select {
	case <-p.exited:
		return false
	default:
		return true
	}
}
