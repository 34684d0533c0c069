//go:build unix

package socket

import "golang.org/x/sys/unix"

// IsReadable reports whether a read from a socket would not block: there are
// bytes, an end, or an error. Unlike a peek at the bytes, it allocates nothing.
func IsReadable(fd uintptr) bool {
	p := [1]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
	n, err := unix.Poll(p[:], 0)
	return err == nil && n > 0
}

// IsQuiet is the opposite of IsReadable, for a connection that is closed unless it is quiet: it may consume a byte or an error.
// It runs before every request, and unlike a poll it does not wake the runtime's monitor thread.
func IsQuiet(fd uintptr) bool {
	var b [1]byte
	_, err := ReadNow(fd, b[:])
	return err == unix.EAGAIN
}
