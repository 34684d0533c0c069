//go:build !linux

package socket

import "net"

// Direct returns c: only Linux has stable system calls.
func Direct(c net.Conn) net.Conn { return c }
