//go:build unix && !linux

package socket

import "syscall"

// ReadNow is [syscall.Read].
func ReadNow(fd uintptr, b []byte) (int, error) { return syscall.Read(int(fd), b) }
