//go:build !unix

package proxy

// readable is always true on systems where a socket cannot be polled.
func readable(uintptr) bool { return true }

func isQuiet(uintptr) bool { return false }
