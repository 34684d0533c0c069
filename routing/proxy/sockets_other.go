//go:build !linux

package proxy

import "net"

// limitUnsent does nothing on systems without cgroups.
func limitUnsent(*net.TCPConn, int) {}
