//go:build !race

package socket

import (
	"syscall"
	"unsafe"
)

// callDirectly reads or writes once.
func callDirectly(call, fd uintptr, b []byte) (int, syscall.Errno) {
	n, _, errno := syscall.RawSyscall(call, fd, uintptr(unsafe.Pointer(&b[0])), uintptr(len(b)))
	return int(n), errno
}
