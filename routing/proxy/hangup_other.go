//go:build !linux

package proxy

// peerHasClosed is always false on systems without POLLRDHUP: there only the timeouts bound the attempts.
func peerHasClosed(uintptr) bool { return false }
