package upgrade

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/internal/text/format"
)

const (
	// launcherCommand is the first argument of the launcher.
	launcherCommand = "launch-successor"
	// channelFD is the channel's descriptor in the launcher and the successor.
	channelFD = 3
	// ownBinary is the running program, also after its file was replaced.
	ownBinary = "/proc/self/exe"
	// maxOutput bounds a successor's error message, and maxMessage a packet.
	maxOutput  = 2 << 10
	maxMessage = 32 << 10
	// exitTimeout bounds the wait for a successor that was killed.
	exitTimeout = 10 * time.Second
)

// InitLauncher turns this process into the launcher of a successor if it was started as one, and does not return then.
//
// systemd notices the exit only of its own children. The launcher starts the successor, prints its pid and exits, so that
// systemd becomes the parent. It waits for the end of its input first, which keeps the pid from being reused.
func InitLauncher() {
	if len(os.Args) < 3 || os.Args[1] != launcherCommand {
		return
	}

	files := []*os.File{nil, os.Stderr, os.Stderr, os.NewFile(channelFD, "channel")}
	files[0], _ = os.Open(os.DevNull) // the start fails without it
	child, err := os.StartProcess(os.Args[2], os.Args[2:], &os.ProcAttr{Files: files})
	if err != nil {
		fmt.Println(err)
		os.Exit(1)
	}

	fmt.Println(child.Pid)
	_ = os.Stdout.Close()
	_, _ = io.Copy(io.Discard, os.Stdin)
	os.Exit(0)
}

// startError is a fault of a successor, as opposed to one of this process.
type startError string

// Error implements error.
func (e startError) Error() string { return string(e) }

// successor is a process that is to take over from this one.
type successor struct {
	process *os.Process
	channel channel
	// messages has what it sends, but for output. It is closed when the process has ended, or has closed the channel.
	messages chan message
	output   strings.Builder // may be read after that
}

// startSuccessor runs a binary with the arguments, environment and rights of this process.
func startSuccessor(path string) (*successor, error) {
	ours, theirs, err := newChannel()
	if err != nil {
		return nil, err
	}
	defer theirs.Close() //nolint:errcheck // the launcher has its own

	args := os.Args[1:]
	if !slices.Contains(args, takeOverFlag) {
		args = append(slices.Clone(args), takeOverFlag)
	}
	process, err := launch(path, args, theirs)
	if err != nil {
		ours.close()
		return nil, err
	}

	s := &successor{process: process, channel: ours, messages: make(chan message, 1)}
	go s.read()
	return s, nil
}

func launch(path string, args []string, channel *os.File) (*os.Process, error) {
	cmd := &exec.Cmd{Path: ownBinary, Args: slices.Concat([]string{path, launcherCommand, path}, args), Stderr: os.Stderr, ExtraFiles: []*os.File{channel}}
	input, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	output, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	defer cmd.Wait()    //nolint:errcheck // its output says it all
	defer input.Close() //nolint:errcheck // nothing is written

	text, _ := io.ReadAll(output) // what is missing is no pid
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil {
		return nil, startError(cmp.Or(strings.TrimSpace(string(text)), "its launcher has failed"))
	}
	return os.FindProcess(pid)
}

func (s *successor) read() {
	defer close(s.messages)
	for {
		m, _, err := s.channel.receive()
		if err != nil {
			return
		}

		switch m.Kind {
		case kindOutput:
			if s.output.Len() < maxOutput {
				s.output.WriteString(m.Text)
			}
		case kindHello, kindReady, kindDone:
			s.messages <- m
		}
	}
}

// await returns the next message of a kind.
func (s *successor) await(ctx context.Context, kind string, timeout time.Duration) (message, error) {
	for expired := time.After(timeout); ; {
		select {
		case m, isOpen := <-s.messages:
			if !isOpen {
				return m, s.exitError()
			}
			if m.Kind == kind {
				return m, nil
			}
		case <-expired:
			return message{}, startError("it was not ready within " + format.Duration(timeout))
		case <-ctx.Done():
			return message{}, errors.New("it or the command was stopped")
		}
	}
}

func (s *successor) exitError() error {
	if said := strings.Join(strings.Fields(s.output.String()), " "); said != "" {
		return startError("it has exited: " + said)
	}
	return startError("it has exited; its output is in the node's log")
}

// kill ends the successor, and waits until the kernel has closed its files.
func (s *successor) kill() {
	defer s.release()
	_ = s.process.Kill()   // fails only if it has ended
	s.channel.closeWrite() // which ends the program behind a wrapper script too

	for expired := time.After(exitTimeout); ; {
		select {
		case _, isOpen := <-s.messages:
			if !isOpen {
				return
			}
		case <-expired:
			return
		}
	}
}

func (s *successor) release() {
	s.channel.close()
	_ = s.process.Release()
}
