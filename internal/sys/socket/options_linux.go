package socket

import (
	"errors"
	"net"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// BindToDevice makes a socket receive only through one network device.
func BindToDevice(fd uintptr, device string) error { return unix.BindToDevice(int(fd), device) }

// LookUpDevice returns the index of a network device. Unlike package net it needs no netlink
// socket, which a sandbox may refuse, and does not list all devices.
func LookUpDevice(device string) (int, error) {
	request, err := unix.NewIfreq(device)
	if err != nil {
		return 0, err
	}
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0, err
	}
	defer func() { _ = unix.Close(fd) }()

	err = unix.IoctlIfreq(fd, unix.SIOCGIFINDEX, request)
	if err != nil {
		return 0, err
	}
	return int(request.Uint32()), nil
}

// LimitUnsent bounds the bytes that the kernel holds until the peer opens its window. It ignores errors.
func LimitUnsent(c *net.TCPConn, bytes int) { setTCPOption(c, unix.TCP_NOTSENT_LOWAT, bytes) }

// AckNow acknowledges what a TCP connection has received, and what it receives until it next sends. Linux delays that by
// 40 ms on a connection that alternates, and a peer with Nagle's algorithm holds back its next small write meanwhile.
// It ignores errors, and any other value than a TCP connection.
func AckNow(c any) {
	switch c := c.(type) {
	case *direct:
		_ = c.raw.Control(setQuickAck)
	case *net.TCPConn:
		setTCPOption(c, unix.TCP_QUICKACK, 1)
	}
}

// setQuickAck bypasses Go's scheduler, as the other calls of a direct connection do.
func setQuickAck(fd uintptr) {
	on := int32(1)
	_, _, _ = unix.RawSyscall6(unix.SYS_SETSOCKOPT, fd, unix.IPPROTO_TCP, unix.TCP_QUICKACK, uintptr(unsafe.Pointer(&on)), unsafe.Sizeof(on), 0)
}

func limitUnacknowledged(c *net.TCPConn, wait time.Duration) {
	setTCPOption(c, unix.TCP_USER_TIMEOUT, int(wait.Milliseconds()))
}

func setTCPOption(c *net.TCPConn, option, value int) {
	raw, err := c.SyscallConn()
	if err != nil {
		return
	}
	_ = raw.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, option, value)
	})
}

// KeepAliveListenConfig sets package net's TCP keep-alive once, on the listening socket, from which Linux
// copies it. Otherwise each connection costs four more system calls: a twentieth of a handshake.
func KeepAliveListenConfig() *net.ListenConfig {
	config := &net.ListenConfig{KeepAlive: -1, Control: func(_, _ string, raw syscall.RawConn) error {
		var setErr error
		err := raw.Control(func(fd uintptr) { setErr = setTCPKeepAlive(int(fd)) })
		return errors.Join(err, setErr)
	}}
	config.SetMultipathTCP(false) // older kernels refuse these options for it
	return config
}

func setTCPKeepAlive(fd int) error {
	const seconds, probes = 15, 9
	return errors.Join(
		unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_KEEPALIVE, 1),
		unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_KEEPIDLE, seconds),
		unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_KEEPINTVL, seconds),
		unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_KEEPCNT, probes),
	)
}

// PeerHasClosed reports whether the peer has closed or reset a connection. Unread bytes, such as
// a pipelined request or the end of TLS, neither count as that nor hide it.
func PeerHasClosed(fd uintptr) bool {
	p := [1]unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}
	n, err := unix.Poll(p[:], 0)
	return err == nil && n > 0
}
