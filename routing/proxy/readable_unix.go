//go:build unix

package proxy

import (
	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/internal/sys/socket"
)

// readable reports whether a read from a socket would not block: there are
// bytes, an end, or an error. Unlike a peek at the bytes, it allocates nothing.
func readable(fd uintptr) bool {
	p := [1]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
	n, err := unix.Poll(p[:], 0)
	return err == nil && n > 0
}

// isQuiet is the opposite of readable, for a connection that is closed unless it is quiet: it may consume a byte or an error.
// It runs before every request, and unlike a poll it does not wake the runtime's monitor thread; see package socket.
func isQuiet(fd uintptr) bool {
	var b [1]byte
	_, err := socket.ReadNow(fd, b[:])
	return err == unix.EAGAIN
}
