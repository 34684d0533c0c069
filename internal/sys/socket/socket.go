// Package socket reads and writes TCP connections without telling Go's scheduler of each system call.
//
// A socket of package net never blocks, but the runtime treats each call as if it might: it wakes
// its monitor thread, which then looks every 20 µs for a call to take the processor from. A busy
// node that sends small messages spends about a tenth of its time on that (ADR 26).
//
// A [Set] keeps listening sockets open from one server to the next.
package socket

import "net"

// Listen is [net.Listen] for TCP, with connections that went through [Direct].
func Listen(addr string) (net.Listener, error) {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, err
	}
	return listener{l}, nil
}

type listener struct{ net.Listener }

// Accept implements [net.Listener].
func (l listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return Direct(c), err
}

// ResetOnClose has Close drop what a TCP connection has not sent yet. Otherwise the kernel goes on trying for minutes.
func ResetOnClose(c net.Conn) {
	if tcp, is := c.(lingerer); is {
		_ = tcp.SetLinger(0) // it fails only for a connection that has ended
	}
}

type lingerer interface{ SetLinger(seconds int) error }

var _ lingerer = (*net.TCPConn)(nil)
