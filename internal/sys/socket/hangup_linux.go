package socket

import "golang.org/x/sys/unix"

// PeerHasClosed reports whether the peer has closed or reset a connection. Unread bytes, such as
// a pipelined request or the end of TLS, neither count as that nor hide it.
func PeerHasClosed(fd uintptr) bool {
	p := [1]unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}
	n, err := unix.Poll(p[:], 0)
	return err == nil && n > 0
}
