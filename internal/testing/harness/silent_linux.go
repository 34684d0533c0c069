package harness

import (
	"fmt"
	"net"
	"syscall"
	"testing"
)

// SilentAddr returns a loopback address whose accept queue is full, so that the kernel drops each attempt to connect.
func SilentAddr(t testing.TB) string {
	t.Helper()
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	must(t, err)
	t.Cleanup(func() { _ = syscall.Close(fd) })

	must(t, syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	must(t, syscall.Listen(fd, 0))
	name, err := syscall.Getsockname(fd)
	must(t, err)

	address := fmt.Sprint("127.0.0.1:", name.(*syscall.SockaddrInet4).Port)
	conn, err := net.Dial("tcp", address)
	must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return address
}
