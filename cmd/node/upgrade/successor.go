package upgrade

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/internal/text/format"
)

const (
	// channelFD is the channel's descriptor in the launcher and the successor.
	channelFD = 3
	// maxOutput bounds a successor's error message, and maxMessage a packet.
	maxOutput  = 2 << 10
	maxMessage = 32 << 10
	// exitTimeout bounds the wait for a successor that was killed.
	exitTimeout = 10 * time.Second
)

// startError is a fault of a successor, as opposed to one of this process.
type startError string

// Error implements error.
func (e startError) Error() string { return string(e) }

// successor is a process that is to take over from this one.
type successor struct {
	process *os.Process
	channel channel
	// launcher is its parent until it has said hello.
	launcher *launcher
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
	process, launcher, err := launch(path, args, theirs)
	if err != nil {
		ours.close()
		return nil, err
	}

	s := &successor{process: process, channel: ours, launcher: launcher, messages: make(chan message, 1)}
	go s.read()
	return s, nil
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
			s.launcher.dismiss()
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
	text := "it has exited"
	if status := s.launcher.exitStatus(); status != "" {
		text += " (" + status + ")"
	}

	if said := strings.Join(strings.Fields(s.output.String()), " "); said != "" {
		return startError(text + ": " + said)
	}
	return startError(text + "; its output, if any, is in the node's log")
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
	s.launcher.dismiss()
	s.channel.close()
	_ = s.process.Release()
}
