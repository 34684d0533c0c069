//go:build unix

package socket_test

import (
	"net"
	"strconv"
	"testing"

	"github.com/pacelinehq/paceline/internal/sys/socket"
)

func listenIn(t *testing.T, s *socket.Set, name, addr string) (l net.Listener, isNew bool) {
	t.Helper()
	l, err := s.Listen(name, addr, func() (net.Listener, error) {
		isNew = true
		return net.Listen("tcp", "127.0.0.1:0")
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l, isNew
}

func hold(t *testing.T, s *socket.Set) int {
	t.Helper()
	held, err := s.Hold()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Release)
	return len(held)
}

func TestClientsWaitForTheNextServer(t *testing.T) {
	s := socket.NewSet(nil)
	first, _ := listenIn(t, s, "api", "127.0.0.1:0")
	closed, _ := listenIn(t, s, "closed", "127.0.0.1:0")
	_ = closed.Close()
	if n := hold(t, s); n != 1 {
		t.Errorf("%d sockets are held, want the open one", n)
	}
	_ = first.Close()

	client, err := net.Dial("tcp", first.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close() //nolint:errcheck // nothing is written

	next, _ := listenIn(t, s, "api", first.Addr().String())
	s.Release()
	accepted, err := next.Accept()
	if err != nil || accepted.RemoteAddr().String() != client.LocalAddr().String() {
		t.Fatalf("the next server has accepted %v: %v", accepted, err)
	}
	_ = accepted.Close()

	_ = next.Close()
	if n := hold(t, s); n != 0 {
		t.Errorf("%d sockets are held after the last server has closed", n)
	}
}

func TestASocketIsTakenOnlyForItsNameAndAddress(t *testing.T) {
	s := socket.NewSet(nil)
	first, _ := listenIn(t, s, "api", "127.0.0.1:0")
	number := first.Addr().(*net.TCPAddr).Port
	port, otherPort := strconv.Itoa(number), strconv.Itoa(number^1)
	hold(t, s)

	for _, c := range []struct {
		name, addr string
		isTaken    bool
	}{
		{"api", "127.0.0.1:" + port, true},
		{"api", "127.0.0.1:0", true},
		{"redis", "127.0.0.1:" + port, false},
		{"api", "127.0.0.1:" + otherPort, false},
		{"api", "127.0.0.2:" + port, false},
		{"api", ":" + port, false},
		{"api", "0.0.0.0:" + port, false},
	} {
		if _, isNew := listenIn(t, s, c.name, c.addr); isNew == c.isTaken {
			t.Errorf("%s at %s: taken is %t, want %t", c.name, c.addr, !isNew, c.isTaken)
		}
	}
}
