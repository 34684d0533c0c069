package socket

import (
	"errors"
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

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
