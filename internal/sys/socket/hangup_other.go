//go:build !linux

package socket

// PeerHasClosed is always false on systems without POLLRDHUP: there only the timeouts bound the attempts.
func PeerHasClosed(uintptr) bool { return false }
