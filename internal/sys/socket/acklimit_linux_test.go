package socket_test

import (
	"errors"
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/internal/sys/socket"
)

func TestAnAckLimitEndsWithItsLastHolder(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	wantMilliseconds := func(want int) {
		t.Helper()
		raw, err := c.(*net.TCPConn).SyscallConn()
		if err != nil {
			t.Fatal(err)
		}

		var got int
		controlErr := raw.Control(func(fd uintptr) { got, err = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT) })
		if err := errors.Join(err, controlErr); err != nil || got != want {
			t.Errorf("the timeout is %d ms, want %d: %v", got, want, err)
		}
	}

	var limit socket.AckLimit
	first, second := limit.Hold(c, time.Second), limit.Hold(c, time.Second)
	first()
	wantMilliseconds(1000)
	second()
	wantMilliseconds(0)
}
