package socket

import (
	"net"

	"golang.org/x/sys/unix"
)

// LimitUnsent bounds the bytes that the kernel holds until the peer opens its window. It ignores errors.
func LimitUnsent(c *net.TCPConn, bytes int) {
	raw, err := c.SyscallConn()
	if err != nil {
		return
	}
	_ = raw.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, bytes)
	})
}
