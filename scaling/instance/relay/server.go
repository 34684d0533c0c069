package relay

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

const (
	requestTimeout   = 10 * time.Second
	socketCheckEvery = 10 * time.Second
	maxRequest       = 1024
	// sharedDials bounds the connections that the node is making for all relays, beyond the ownDials of each group. So groups
	// on a silent machine do not hold up the others.
	sharedDials = 128
	ownDials    = 4
)

var errRefused = errors.New("no instance accepts connections")

// Directory knows where the instances of groups are.
type Directory interface {
	// Ports yields the ports on which a group takes connections, now and after each change, until ctx ends.
	Ports(ctx context.Context, group string) iter.Seq[[]int]
	// Dial connects to a port of one of a group's instances. The label is a word that names the instance to Guard, or
	// empty if the connection needs no guard.
	Dial(ctx context.Context, group string, port int) (conn *net.TCPConn, label string, err error)
	// Guard calls reset once the instance with a label is gone. It also returns when ctx ends.
	Guard(ctx context.Context, group, label string, reset func() (connections int))
}

// Server is the node's side of its relays.
type Server struct {
	dir       string
	directory Directory

	mu      sync.Mutex
	ready   map[string]int // by group: the relays that have opened their ports
	dials   map[string]int // by group
	shared  int            // the dials beyond ownDials
	changed async.Signal
}

// NewServer returns a server whose socket will be in dir. The parent of dir must keep other users out.
func NewServer(dir string, directory Directory) *Server {
	return &Server{dir: dir, directory: directory, dials: map[string]int{}, ready: map[string]int{}}
}

// Dir returns the directory that relays need at [MountPath].
func (s *Server) Dir() string { return s.dir }

// Serve answers relays until ctx ends or the socket's file is gone. It leaves that behind: it may be the next process's by then.
func (s *Server) Serve(ctx context.Context) error {
	if err := errors.Join(os.MkdirAll(s.dir, 0o700), os.Chmod(s.dir, 0o755)); err != nil {
		return err
	}

	l, err := listenIn(s.dir)
	if err != nil {
		return err
	}

	var requests sync.WaitGroup
	defer requests.Wait()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	requests.Go(func() {
		s.awaitLossOfSocket(ctx)
		_ = l.Close()
	})

	acceptAll(ctx, l, func(conn net.Conn) {
		requests.Go(func() { s.answer(ctx, conn.(*net.UnixConn)) })
	})
	return nil
}

// awaitLossOfSocket also returns when ctx ends.
func (s *Server) awaitLossOfSocket(ctx context.Context) {
	for async.Sleep(ctx, socketCheckEvery) {
		if _, err := os.Lstat(filepath.Join(s.dir, socketName)); errors.Is(err, fs.ErrNotExist) {
			return
		}
	}
}

// acceptAll returns once a listener is closed. It outlasts a lack of descriptors.
func acceptAll(ctx context.Context, l net.Listener, take func(net.Conn)) {
	for {
		conn, err := l.Accept()
		switch {
		case err == nil:
			take(conn)
		case errors.Is(err, net.ErrClosed), !async.Sleep(ctx, retryPause):
			return
		}
	}
}

func (s *Server) answer(ctx context.Context, conn *net.UnixConn) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = conn.Close() })

	_ = conn.SetReadDeadline(time.Now().Add(requestTimeout))
	line, err := bufio.NewReader(io.LimitReader(conn, maxRequest)).ReadString('\n') // nothing follows before the answer
	if err != nil {
		return
	}
	_ = conn.SetReadDeadline(time.Time{})

	switch words := strings.Fields(line); {
	case len(words) == 2 && words[0] == watchRequest:
		s.watch(ctx, conn, words[1])
	case len(words) == 3 && words[0] == dialRequest:
		s.dial(ctx, conn, words[1], words[2])
	case len(words) == 3 && words[0] == guardRequest:
		s.guard(ctx, conn, words[1], words[2])
	}
}

// watch tells a relay its ports, until it leaves.
func (s *Server) watch(ctx context.Context, conn *net.UnixConn, group string) {
	ctx, cancel := context.WithCancel(ctx)

	var confirmations sync.WaitGroup
	confirmations.Go(func() {
		defer cancel()
		if _, err := conn.Read(make([]byte, 1)); err != nil {
			return
		}

		s.countReady(group, 1)
		_, _ = io.Copy(io.Discard, conn)
		s.countReady(group, -1)
	})

	for ports := range s.directory.Ports(ctx, group) {
		if _, err := fmt.Fprintln(conn, strings.Trim(fmt.Sprint(ports), "[]")); err != nil {
			break
		}
	}
	_ = conn.Close()
	confirmations.Wait()
}

func (s *Server) dial(ctx context.Context, conn *net.UnixConn, group, portText string) {
	port, err := strconv.Atoi(portText)
	if err != nil {
		return
	}

	if !s.beginDial(group) {
		return // the relay asks again
	}
	defer s.endDial(group)

	instance, label, err := s.directory.Dial(ctx, group, port)
	switch {
	case err == nil:
		_ = sendConn(conn, instance, label) // or the relay asks again
		_ = instance.Close()
	case ctx.Err() == nil: // a node that stops gives no answer, so that its next process is asked
		_, _ = conn.Write([]byte{0})
	}
}

// guard tells a relay when to reset its connections to an instance, unless it leaves before.
func (s *Server) guard(ctx context.Context, conn *net.UnixConn, group, label string) {
	ctx, cancel := context.WithCancel(ctx)

	var connections int
	var response sync.WaitGroup
	response.Go(func() {
		defer cancel()
		_, _ = fmt.Fscanln(conn, &connections) // or the relay has left, and has none
	})

	s.directory.Guard(ctx, group, label, func() int {
		_, _ = conn.Write([]byte{1}) // or the read fails too
		response.Wait()
		return connections
	})
	_ = conn.Close()
	response.Wait()
}

func (s *Server) beginDial(group string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.dials[group] >= ownDials {
		if s.shared >= sharedDials {
			return false
		}
		s.shared++
	}
	s.dials[group]++
	return true
}

func (s *Server) endDial(group string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.dials[group]--
	switch left := s.dials[group]; {
	case left >= ownDials:
		s.shared--
	case left == 0:
		delete(s.dials, group)
	}
}

func (s *Server) countReady(group string, change int) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.ready[group] += change
	if s.ready[group] == 0 {
		delete(s.ready, group)
	}
	s.changed.Fire()
}

// Await returns once a relay of a group has opened those of its ports that it can.
func (s *Server) Await(ctx context.Context, group string) error {
	for {
		changed := s.changed.Wait()

		s.mu.Lock()
		isReady := s.ready[group] > 0
		s.mu.Unlock()
		if isReady {
			return nil
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
