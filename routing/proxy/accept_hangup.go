package proxy

import (
	"syscall"

	"github.com/pacelinehq/paceline/internal/sys/socket"
)

// hasLeft implements [requester]. It costs a system call, so it is asked only before a retry and after a wait.
// A client that has only closed its sending side cannot be told from one that has left.
func (c *conn) hasLeft() bool {
	sc, ok := c.nc.(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := sc.SyscallConn()
	if err != nil {
		return true
	}

	isClosed := false
	err = raw.Control(func(fd uintptr) { isClosed = socket.PeerHasClosed(fd) })
	return err != nil || isClosed
}

// hasLeft implements [requester].
func (s *h2stream) hasLeft() bool { return s.r.Context().Err() != nil }
