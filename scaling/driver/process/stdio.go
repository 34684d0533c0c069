//go:build linux

package process

import (
	"cmp"
	"errors"
	"io"
	"os"
	"syscall"
	"time"

	"github.com/creack/pty"
	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/scaling/driver"
)

// outputBuffer is the capacity of a pipe.
const outputBuffer = 64 << 10

// stdio is the standard input, output and error of a console's command.
type stdio struct {
	isTerminal bool
	// child are the command's three files, which the node closes after the start.
	child []*os.File
	// input, stdout and stderr are the node's ends. A terminal is both input and stdout, and has no stderr.
	input, stdout, stderr *os.File
}

// openStdio makes pipes or a terminal. They belong to the command's user, who may open them again as /dev/stdin.
func openStdio(c driver.Console, u user) (*stdio, error) {
	s := &stdio{isTerminal: c.Terminal}
	var err error
	if c.Terminal {
		err = s.openTerminal(c)
	} else {
		err = s.openPipes()
	}

	for _, f := range s.child {
		if err == nil && !u.own() {
			err = f.Chown(u.uid, -1)
		}
	}
	if err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

func (s *stdio) openPipes() error {
	stdin, input, inErr := os.Pipe()
	output, stdout, outErr := os.Pipe()
	errorOutput, stderr, errErr := os.Pipe()

	s.child = []*os.File{stdin, stdout, stderr}
	s.input, s.stdout, s.stderr = input, output, errorOutput
	return cmp.Or(inErr, outErr, errErr)
}

func (s *stdio) openTerminal(c driver.Console) error {
	master, slave, err := pty.Open()
	if err != nil {
		return err
	}
	defer master.Close() //nolint:errcheck // a copy stays open
	s.child = []*os.File{slave, slave, slave}

	// The library's file blocks, so that closing it would not interrupt a read or a write.
	fd, err := unix.FcntlInt(master.Fd(), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return err
	}
	err = unix.SetNonblock(fd, true)
	s.input = os.NewFile(uintptr(fd), "terminal")
	s.stdout = s.input
	if err != nil {
		return err
	}
	return s.resize(c.Rows, c.Columns)
}

// connect makes the files those of a process that begins a session.
func (s *stdio) connect(attr *os.ProcAttr) {
	attr.Files = s.child
	attr.Sys.Setctty = s.isTerminal
}

func (s *stdio) resize(rows, columns uint16) error {
	if !s.isTerminal {
		return nil
	}
	return withDescriptor(s.input, func(fd int) error {
		return unix.IoctlSetWinsize(fd, unix.TIOCSWINSZ, &unix.Winsize{Row: rows, Col: columns})
	})
}

// finishOutput makes the copies of the output end with what is buffered. A process that has escaped may hold it open.
func (s *stdio) finishOutput() {
	_ = s.stdout.SetReadDeadline(time.Unix(1, 0))
	_ = s.stderr.SetReadDeadline(time.Unix(1, 0))
}

func (s *stdio) closeChild() {
	for _, f := range s.child {
		_ = f.Close()
	}
}

func (s *stdio) close() {
	s.closeChild()
	_ = s.input.Close()
	_ = s.stdout.Close()
	_ = s.stderr.Close()
}

// copyOutput copies a pipe or a terminal to its end.
func copyOutput(to io.Writer, from *os.File) error {
	if from == nil {
		return nil
	}
	_, err := io.CopyBuffer(to, outputReader{from}, make([]byte, outputBuffer))
	return err
}

// outputReader reads a command's output, and after [stdio.finishOutput] only what is there.
type outputReader struct{ file *os.File }

// Read implements [io.Reader].
func (r outputReader) Read(b []byte) (int, error) {
	n, err := r.file.Read(b)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = withDescriptor(r.file, func(fd int) (err error) {
			n, err = unix.Read(fd, b)
			return err
		})
	}

	if n <= 0 && (err == nil || isAny(err, unix.EAGAIN, unix.EIO)) { // EIO is the end of a terminal
		return 0, io.EOF
	}
	return max(n, 0), err
}

// withDescriptor calls use with the descriptor of a file, which stays non-blocking.
func withDescriptor(f syscall.Conn, use func(fd int) error) error {
	raw, err := f.SyscallConn()
	if err != nil {
		return err
	}

	var useErr error
	err = raw.Control(func(fd uintptr) { useErr = use(int(fd)) })
	return cmp.Or(err, useErr)
}
