package tcptest

import (
	"errors"
	"io"
	"net"
	"testing"

	"golang.org/x/sys/unix"
)

// DelayAcks alternates requests and responses, and ends with a request. The kernel then delays its acknowledgement of
// the server's next write, as on any connection that is reused.
func DelayAcks(t testing.TB, client, server net.Conn) {
	t.Helper()
	from, to := client, server
	for range 41 {
		if _, err := from.Write([]byte("x")); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(to, make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
		from, to = to, from
	}
}

// Unacknowledged returns how many written bytes the peer has not acknowledged.
func Unacknowledged(t testing.TB, c *net.TCPConn) int {
	t.Helper()
	raw, err := c.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}

	var n int
	var askErr error
	err = raw.Control(func(fd uintptr) { n, askErr = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) })
	if err := errors.Join(err, askErr); err != nil {
		t.Fatal(err)
	}
	return n
}
