package docker

import (
	"context"
	"io"
	"net"
	"sync"
	"time"

	"github.com/moby/moby/client"

	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/instance/watchdog"
)

// target is the command of a session, as the engine knows it.
type target interface {
	// exit returns nil while the command runs.
	exit(ctx context.Context) (*driver.Exit, error)
	resize(ctx context.Context, api *client.Client, rows, columns uint) error
	// kill begins to kill the command, if it can.
	kill(ctx context.Context) error
	// forget is called when the command has ended.
	forget()
}

// session is a connection to the input and output of a command. The engine takes the end of that connection for
// the end of the input, so it is closed only after the command has ended.
type session struct {
	driver  *Driver
	console driver.Console
	target  target
	socket  *net.UnixConn
	output  *outputQueue
	// watchdog is nil if this node cannot see the command's process.
	watchdog *watchdog.Watchdog

	// life ends with Close.
	life    context.Context
	cancel  context.CancelFunc
	closing sync.Once
}

var _ driver.Session = (*session)(nil)

func (d *Driver) newSession(ctx context.Context, c driver.Console, t target, attach attachRequest) (*session, error) {
	attached, socket, err := d.engine.hijack(ctx, attach)
	if err != nil {
		return nil, err
	}

	s := &session{driver: d, console: c, target: t, socket: socket}
	s.life, s.cancel = context.WithCancel(d.life)
	s.output = newOutputQueue(s.life, s.isRunning)
	go s.output.fill(attached.Reader, c.Terminal)
	return s, nil
}

// begin has a command guarded that has started, and returns its PID inside the container, if known.
func (s *session) begin(ctx context.Context, pid int, containerID string) string {
	_ = s.resize(ctx, s.console.Rows, s.console.Columns) // engines before API 1.42 ignore the initial size

	inner := innerPID(pid, containerID)
	if inner == "" {
		return ""
	}

	guard, err := watchdog.Start(pid, s.socket)
	if err != nil {
		s.driver.cfg.Logger.Warn("a console has no watchdog; if this node crashes, its command will read the end of its input", "error", err)
	}
	s.watchdog = guard
	s.driver.tasks.Go(s.dismissAtExit)
	return inner
}

// dismissAtExit ends the watchdog with the command, whose PID may be reused long before a slow client has the output.
func (s *session) dismissAtExit() {
	select {
	case <-s.output.ended:
	case <-s.life.Done():
		return
	}
	if _, err := s.awaitExit(s.life); err == nil {
		s.watchdog.Dismiss()
	}
}

// isRunning reports whether the engine confirms promptly that the command runs.
func (s *session) isRunning() bool {
	ctx, cancel := context.WithTimeout(s.life, probeTimeout)
	defer cancel()

	exit, err := s.target.exit(ctx)
	return err == nil && exit == nil
}

// awaitExit waits for the end of the command.
func (s *session) awaitExit(ctx context.Context) (driver.Exit, error) {
	for {
		exit, err := s.target.exit(ctx)
		if err != nil {
			return driver.Exit{}, err
		}
		if exit != nil {
			return *exit, nil
		}
		async.Sleep(ctx, waitPause)
	}
}

// Write implements [driver.Session].
func (s *session) Write(b []byte) (int, error) { return s.socket.Write(b) }

// CloseInput implements [driver.Session].
func (s *session) CloseInput() error {
	if s.console.Terminal { // the engine would end the output too
		_, err := io.WriteString(s.socket, driver.EndOfFile)
		return err
	}
	return s.socket.CloseWrite()
}

// Resize implements [driver.Session].
func (s *session) Resize(rows, columns uint16) error { return s.resize(s.life, rows, columns) }

func (s *session) resize(ctx context.Context, rows, columns uint16) error {
	if !s.console.Terminal {
		return nil
	}
	return s.driver.engine.call(ctx, func(ctx context.Context, api *client.Client) error {
		return s.target.resize(ctx, api, uint(rows), uint(columns))
	})
}

// Wait implements [driver.Session].
func (s *session) Wait(stdout, stderr io.Writer) (driver.Exit, error) {
	if err := s.output.copyTo(stdout, stderr); err != nil {
		return driver.Exit{}, err
	}
	return s.awaitExit(s.life)
}

// Close implements [driver.Session]. A command that cannot be killed keeps its input, and its output is discarded.
func (s *session) Close() {
	s.closing.Do(func() {
		s.cancel()
		_ = s.socket.SetWriteDeadline(time.Unix(1, 0))

		if s.kill() {
			s.release()
			return
		}

		s.driver.cfg.Logger.Warn("cannot kill the command of a console; its input stays open until it or its container ends")
		if !s.driver.tasks.Go(s.hold) {
			_ = s.socket.Close()
		}
	})
}

// kill reports whether the command has ended. It tries from inside the container, and then from this machine.
func (s *session) kill() bool {
	if s.endsWithin(0) {
		return true
	}

	ctx, cancel := context.WithTimeout(context.Background(), briefly)
	defer cancel()
	if s.target.kill(ctx) == nil && s.endsWithin(killTimeout) {
		return true
	}

	s.watchdog.Trigger()
	return s.endsWithin(killTimeout)
}

// endsWithin reports whether the engine says that the command has ended, at the latest after a time.
func (s *session) endsWithin(limit time.Duration) bool {
	ctx, cancel := context.WithTimeout(context.Background(), limit+briefly)
	defer cancel()

	for deadline := time.Now().Add(limit); ; async.Sleep(ctx, waitPause) {
		exit, err := s.target.exit(ctx)
		if exit != nil || err != nil || time.Now().After(deadline) {
			return exit != nil
		}
	}
}

// hold keeps the connection until the engine ends it. When the driver closes first, the watchdog goes on holding it.
func (s *session) hold() {
	select {
	case <-s.output.ended:
		s.release()
	case <-s.driver.life.Done():
		_ = s.socket.Close()
	}
}

func (s *session) release() {
	s.watchdog.Dismiss()
	_ = s.socket.Close()
	s.target.forget()
	<-s.output.ended
}
