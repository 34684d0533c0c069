//go:build !unix

package socket

// IsReadable is always true on systems where a socket cannot be polled.
func IsReadable(uintptr) bool { return true }

// IsQuiet is always false on those systems.
func IsQuiet(uintptr) bool { return false }
