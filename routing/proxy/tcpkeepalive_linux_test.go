package proxy_test

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestTLSConnectionsInheritKeepAlive(t *testing.T) {
	s := newSite(t, secure("a.test"))
	s.dialTLS("a.test")
	sockets := 0
	s.p.EachSocket(func(fd uintptr) {
		sockets++
		on, _ := unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_KEEPALIVE)
		idle, _ := unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_KEEPIDLE)
		if on == 0 || idle != 15 {
			t.Errorf("keep-alive is %d, after %d s", on, idle)
		}
	})
	if sockets != 1 {
		t.Errorf("%d sockets", sockets)
	}
}
