//go:build linux

package resumer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"
	"time"

	"github.com/pacelinehq/paceline/internal/sys/spawn"
)

// Resumer is the node's side of a resumer. The caller ends it with one call of Dismiss or Trigger.
type Resumer struct {
	process *os.Process
	input   *os.File
}

// Start returns a resumer that is running, and acts no earlier than the deadline.
func Start(ctx context.Context, deadline time.Time) (*Resumer, error) {
	r, err := start(ctx, deadline)
	if err != nil {
		return nil, fmt.Errorf("cannot start the process that ends the pause: %w", err)
	}
	return r, nil
}

func start(ctx context.Context, deadline time.Time) (*Resumer, error) {
	if !isAvailable.Load() {
		return nil, errors.New("this program has none")
	}

	ready, stdout, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer ready.Close() //nolint:errcheck // only read

	r, err := launch(stdout)
	_ = stdout.Close()
	if err != nil {
		return nil, err
	}

	_ = r.input.SetWriteDeadline(deadline)
	_ = ready.SetReadDeadline(deadline)
	defer context.AfterFunc(ctx, func() { _ = ready.Close() })()

	_, err = ready.Read(make([]byte, 1))
	if errors.Is(err, io.EOF) {
		state, _ := r.process.Wait()
		_ = r.input.Close()
		return nil, fmt.Errorf("it has exited: %v", state)
	}
	if err == nil {
		err = r.send(time.Until(deadline))
	}
	if err != nil {
		r.Dismiss()
		return nil, err
	}
	return r, nil
}

func launch(stdout *os.File) (*Resumer, error) {
	null, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	if err != nil {
		return nil, err
	}
	defer null.Close() //nolint:errcheck // it keeps nothing

	stdin, input, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer stdin.Close() //nolint:errcheck // only read

	// The link leads to the node's own binary even if an upgrade has replaced the file.
	process, err := spawn.StartProcess("/proc/self/exe", []string{os.Args[0], command}, &os.ProcAttr{
		Dir: "/", Env: []string{}, Files: []*os.File{stdin, stdout, null}, Sys: &syscall.SysProcAttr{Setsid: true},
	})
	if err != nil {
		return nil, errors.Join(err, input.Close())
	}
	return &Resumer{process: process, input: input}, nil
}

// AddProcess names a process that is about to get SIGSTOP. Processes are continued in the reverse order.
func (r *Resumer) AddProcess(pid int) error { return r.send(target{PID: pid}) }

// AddContainer names a container that the engine behind a socket is about to pause.
func (r *Resumer) AddContainer(socket, id string) error {
	return r.send(target{Socket: socket, Container: id})
}

func (r *Resumer) send(message any) error {
	if err := json.NewEncoder(r.input).Encode(message); err != nil {
		return fmt.Errorf("cannot reach the process that ends the pause: %w", err)
	}
	return nil
}

// Dismiss ends a resumer whose processes and containers have certainly been resumed.
func (r *Resumer) Dismiss() {
	_ = r.process.Kill()
	_, _ = r.process.Wait()
	_ = r.input.Close()
}

// Trigger has the resumer act as if the node had died. It does not wait for that.
func (r *Resumer) Trigger() {
	_ = r.input.Close()
	go r.process.Wait() //nolint:errcheck // it only reaps the process
}
