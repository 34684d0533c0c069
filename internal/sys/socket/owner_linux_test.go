package socket_test

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/internal/sys/socket"
)

func TestOwnerOfAConnection(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close() //nolint:errcheck // nothing is written
	to := netip.MustParseAddrPort(l.Addr().String())

	for name, c := range map[string]struct {
		family int
		to     unix.Sockaddr
	}{
		"IPv4":             {unix.AF_INET, &unix.SockaddrInet4{Addr: to.Addr().As4(), Port: int(to.Port())}},
		"a mapped address": {unix.AF_INET6, &unix.SockaddrInet6{Addr: to.Addr().As16(), Port: int(to.Port())}},
	} {
		t.Run(name, func(t *testing.T) {
			fd, err := unix.Socket(c.family, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
			if errors.Is(err, unix.EAFNOSUPPORT) {
				t.Skip("the kernel has no IPv6")
			}
			if err != nil {
				t.Fatal(err)
			}
			defer unix.Close(fd) //nolint:errcheck // nothing is written

			var stat unix.Stat_t
			if unix.Fstat(fd, &stat) != nil || unix.Connect(fd, c.to) != nil {
				t.Fatal("cannot connect")
			}
			accepted, err := l.Accept()
			if err != nil {
				t.Fatal(err)
			}
			defer accepted.Close() //nolint:errcheck // nothing is written

			want := socket.Owner{UID: uint32(os.Geteuid()), Inode: uint32(stat.Ino)}
			if got, err := socket.OwnerOf(netip.MustParseAddrPort(accepted.RemoteAddr().String()), to); err != nil || got != want {
				t.Errorf("got %+v, %v; want %+v", got, err, want)
			}
		})
	}

	if got, err := socket.OwnerOf(to, netip.AddrPortFrom(to.Addr(), 9)); err == nil {
		t.Errorf("a listener counts as a connection of %+v", got)
	}
}
