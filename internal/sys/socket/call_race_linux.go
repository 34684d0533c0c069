//go:build race

package socket

import "syscall"

// callDirectly makes the ordinary call under the race detector, which sees neither the bytes that a raw call
// touches, nor that a write happens before its read.
func callDirectly(call, fd uintptr, b []byte) (int, syscall.Errno) {
	ordinary := syscall.Write
	if call == syscall.SYS_READ {
		ordinary = syscall.Read
	}

	n, err := ordinary(int(fd), b)
	errno, _ := err.(syscall.Errno)
	return n, errno
}
