//go:build linux

package process

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/instance/watchdog"
)

// session is the command of a console: the first process of a session, and all that it starts.
type session struct {
	*stdio
	// marker is the environment entry by which processes are found that have left the session.
	marker   string
	first    procStat
	watchdog *watchdog.Watchdog
	// note says why the driver has killed the command.
	note atomic.Pointer[string]

	// exit is set when ended is closed.
	exit  driver.Exit
	ended chan struct{}
	// closed ends with Close.
	closed     context.Context
	markClosed context.CancelFunc
}

// newSession makes the files of a command that has not started yet, and returns its environment.
func newSession(c driver.Console, u user, env []string) (*session, []string, error) {
	if c.Overrides != nil {
		return nil, nil, errors.New("the command of a process cannot have another user or further variables")
	}

	files, err := openStdio(c, u)
	if err != nil {
		return nil, nil, err
	}

	variables := c.Variables(rand.Text())
	s := &session{stdio: files, marker: variables[0], ended: make(chan struct{})}
	s.closed, s.markClosed = context.WithCancel(context.Background())
	return s, override(env, variables), nil
}

// override returns an environment with some entries added or replaced.
func override(env, entries []string) []string {
	env = slices.Clone(env)
	for _, entry := range entries {
		name, _, _ := strings.Cut(entry, "=")
		env = slices.DeleteFunc(env, func(old string) bool { return strings.HasPrefix(old, name+"=") })
		env = append(env, entry)
	}
	return env
}

var _ driver.Session = (*session)(nil)

// begin notes the first process, and has it guarded.
func (d *Driver) begin(s *session, pid int) {
	s.closeChild()
	s.first, _ = readStat(pid) // it is not reaped yet
	s.first.pid = pid

	var err error
	s.watchdog, err = watchdog.Start(pid, s.input)
	if err != nil {
		d.log.Warn("a console has no watchdog; if this node crashes, its command will read the end of its input", "error", err)
	}
}

// finish records the end of the command, once its processes are gone.
func (s *session) finish(e driver.Exit) {
	if note := s.note.Load(); note != nil && e.Signal != "" {
		e.Note = *note
	}

	s.watchdog.Dismiss()
	s.exit = e
	s.finishOutput()
	close(s.ended)
}

// kill ends all processes of the command. They are stopped first, so that none sees the end of a pipe from another.
func (s *session) kill() {
	for range sweepRounds {
		if len(s.signalAll(unix.SIGSTOP)) == 0 {
			return
		}
		s.signalAll(unix.SIGSTOP) // those that were forked meanwhile
		s.signalAll(unix.SIGKILL)
		time.Sleep(5 * time.Millisecond) // a killed process takes a moment to become a zombie
	}
}

func (s *session) signalAll(sig unix.Signal) []procStat {
	// Nobody gets the number of a session that still has members.
	now, err := readStat(s.first.pid)
	ownsNumber := err != nil || now.start == s.first.start

	members := slices.DeleteFunc(processes(), func(p procStat) bool {
		if !p.alive() || p.start < s.first.start || p.pid == os.Getpid() {
			return true
		}
		return (!ownsNumber || p.session != s.first.pid) && !hasEnv(p.pid, []string{s.marker})
	})
	for _, p := range members {
		signalExactly(p, sig)
	}
	return members
}

// Write implements [driver.Session].
func (s *session) Write(b []byte) (int, error) { return s.input.Write(b) }

// CloseInput implements [driver.Session].
func (s *session) CloseInput() error {
	if s.isTerminal {
		_, err := s.input.WriteString(driver.EndOfFile)
		return err
	}
	s.watchdog.ReleaseInput()
	return s.input.Close()
}

// Resize implements [driver.Session].
func (s *session) Resize(rows, columns uint16) error { return s.resize(rows, columns) }

// Wait implements [driver.Session].
func (s *session) Wait(stdout, stderr io.Writer) (driver.Exit, error) {
	var wg sync.WaitGroup
	var stdoutErr, stderrErr error
	wg.Go(func() { stdoutErr = s.copyOrClose(stdout, s.stdout) })
	wg.Go(func() { stderrErr = s.copyOrClose(stderr, s.stderr) })
	wg.Wait()

	if err := cmp.Or(stdoutErr, stderrErr); err != nil {
		return driver.Exit{}, err
	}
	select {
	case <-s.ended:
		return s.exit, nil
	case <-s.closed.Done():
		return driver.Exit{}, os.ErrClosed
	}
}

// copyOrClose copies one output. A command whose output has nowhere to go is killed.
func (s *session) copyOrClose(to io.Writer, from *os.File) error {
	err := copyOutput(to, from)
	if err != nil {
		s.Close()
	}
	return err
}

// Close implements [driver.Session].
func (s *session) Close() {
	if !isClosed(s.ended) {
		s.kill()
	}
	s.close()
	s.markClosed()
}
