//go:build linux

package instancelog

import (
	"errors"
	"os"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/internal/sys/spawn"
)

// inputWait bounds the wait for a writer that does not read its input.
const inputWait = 30 * time.Second

// child is a writer process, as the node that started it sees it.
type child struct {
	pid   int
	input *os.File
}

// startChild starts this binary as the writer of some instances. It inherits
// nothing of the node: no session, environment, directory or descriptor.
func startChild(limits Log, ids []string) (*child, error) {
	if !HasWriter() {
		return nil, errors.New("this program has no log writer")
	}

	lock, err := limits.openFile(writerLockFile, os.O_RDWR|os.O_CREATE)
	if err != nil {
		return nil, err
	}
	_ = lock.Close()

	null, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	if err != nil {
		return nil, err
	}
	defer null.Close() //nolint:errcheck // nothing is written

	stdin, input, err := os.Pipe()
	if err != nil {
		return nil, err
	}

	// The link leads to the node's own binary even if an upgrade has replaced the file.
	argv := []string{os.Args[0], writerCommand, limits.Dir, strconv.FormatInt(limits.Bytes, 10), strconv.Itoa(limits.Files)}
	p, err := spawn.StartProcess("/proc/self/exe", argv, &os.ProcAttr{
		Dir: "/", Env: []string{}, Files: []*os.File{stdin, null, null}, Sys: &syscall.SysProcAttr{Setsid: true},
	})
	_ = stdin.Close()
	if err != nil {
		return nil, errors.Join(err, input.Close())
	}

	c := &child{pid: p.Pid, input: input}
	_ = p.Release() // a goroutine in Wait could not end before the writer does

	for _, line := range append(ids, "") {
		if err := c.send(line); err != nil {
			c.kill()
			return nil, err
		}
	}
	return c, nil
}

// send writes a line to the writer's input.
func (c *child) send(line string) error {
	_ = c.input.SetWriteDeadline(time.Now().Add(inputWait))
	_, err := c.input.WriteString(line + "\n")
	return err
}

// reap reports whether the writer has exited, and then releases what is left of it.
func (c *child) reap() bool {
	pid, err := unix.Wait4(c.pid, nil, unix.WNOHANG, nil)
	if pid != c.pid && !errors.Is(err, unix.ECHILD) {
		return false
	}
	c.release()
	return true
}

// kill ends the writer and waits for that. Until a child is reaped, its pid is nobody else's.
func (c *child) kill() {
	if c.reap() {
		return
	}

	_ = unix.Kill(c.pid, unix.SIGKILL)
	for {
		if _, err := unix.Wait4(c.pid, nil, 0, nil); !errors.Is(err, unix.EINTR) {
			break
		}
	}
	c.release()
}

// release leaves the writer to itself: it exits after its last instance.
func (c *child) release() { _ = c.input.Close() }
