//go:build !linux

package socket

import "net"

// LimitUnsent does nothing on systems without cgroups.
func LimitUnsent(*net.TCPConn, int) {}
