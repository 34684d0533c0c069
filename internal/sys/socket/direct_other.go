//go:build !linux

package socket

import "net"

// Direct returns c: only Linux has stable system calls.
func Direct(c net.Conn) net.Conn { return c }

// TCP returns the TCP connection that c is.
func TCP(c any) (*net.TCPConn, bool) {
	tcp, is := c.(*net.TCPConn)
	return tcp, is
}
