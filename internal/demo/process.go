package demo

import (
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"time"
)

// process is a program that the demo runs and ends.
type process struct {
	name, log string
	cmd       *exec.Cmd
	exited    chan struct{}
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
	go func() {
		_ = cmd.Wait()
		close(p.exited)
	}()
	return nil
}

// kill ends the process as a crash does.
func (p *process) kill() error { return p.end(syscall.SIGKILL, 5*time.Second) }

// end sends a signal and waits until the process is gone.
func (p *process) end(sig os.Signal, patience time.Duration) error {
	if !p.running() {
		return nil
	}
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
