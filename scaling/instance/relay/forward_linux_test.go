package relay_test

import (
	"errors"
	"io"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/scaling/instance/relay"
)

// socketPair returns both ends of a loopback connection.
func socketPair(t *testing.T) (near, far *net.TCPConn) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close() //nolint:errcheck // nothing is lost

	if near, err = net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = near.Close() })

	if far, err = l.AcceptTCP(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = far.Close() })

	_ = near.SetDeadline(time.Now().Add(time.Minute))
	_ = far.SetDeadline(time.Now().Add(time.Minute))
	return near, far
}

func TestAResetThatAWriteHasTakenIsNoEnd(t *testing.T) {
	toClient, client := socketPair(t)
	toServer, server := socketPair(t)
	instance, forwardToClient := relay.NewPair(toClient, toServer)

	_ = server.SetLinger(0)
	_ = server.Close()
	for err := error(nil); err == nil; { // the deadline bounds it
		_, err = instance.Write([]byte("?"))
	}

	forwardToClient()
	if _, err := io.ReadAll(client); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the client reads %v", err)
	}
}
