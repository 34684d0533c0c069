package socket_test

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/sys/socket"
)

func pair(t *testing.T) (direct net.Conn, plain *net.TCPConn) {
	l, err := socket.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	if plain, err = net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr)); err == nil {
		direct, err = l.Accept()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = direct.Close(), plain.Close() })
	return direct, plain
}

// The bytes are more than the buffers of both sockets hold, so reads and writes have to wait.
func TestBytesArriveInOrder(t *testing.T) {
	direct, plain := pair(t)
	sent := make([]byte, 16<<20)
	_, _ = rand.Read(sent)
	go func() { _, _ = direct.Write(sent) }()
	go func() {
		_, _ = io.CopyN(plain, plain, int64(len(sent)))
		_ = plain.CloseWrite()
	}()
	if got, err := io.ReadAll(direct); err != nil || !bytes.Equal(got, sent) {
		t.Errorf("%d bytes came back, with %v", len(got), err)
	}
}

func TestADirectConnectionIsStillOneOfTCP(t *testing.T) {
	direct, plain := pair(t)
	for _, c := range []net.Conn{direct, plain} {
		if tcp, ok := socket.TCP(c); !ok || tcp.LocalAddr() != c.LocalAddr() {
			t.Errorf("%T: got %v, %v", c, tcp, ok)
		}
	}
	pipe, _ := net.Pipe()
	if _, ok := socket.TCP(pipe); ok {
		t.Error("a pipe counts as TCP")
	}

	if err := direct.(interface{ CloseWrite() error }).CloseWrite(); err != nil {
		t.Fatal(err)
	}
	if n, err := plain.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("after CloseWrite, the peer reads %d bytes and %v", n, err)
	}
}

func TestErrorsAreThoseOfPackageNet(t *testing.T) {
	for want, cause := range map[error]func(direct net.Conn, plain *net.TCPConn){
		os.ErrDeadlineExceeded: func(direct net.Conn, _ *net.TCPConn) { _ = direct.SetDeadline(time.Now()) },
		net.ErrClosed:          func(direct net.Conn, _ *net.TCPConn) { _ = direct.Close() },
		syscall.ECONNRESET:     func(_ net.Conn, plain *net.TCPConn) { _, _ = plain.SetLinger(0), plain.Close() },
	} {
		direct, plain := pair(t)
		go cause(direct, plain)
		_, err := direct.Read(make([]byte, 1))
		if e, is := err.(*net.OpError); !is || e.Op != "read" || !errors.Is(err, want) {
			t.Errorf("reading: %v, not %v", err, want)
		}
		if n, err := direct.Write([]byte("a")); n != 0 || err == nil {
			t.Errorf("writing after %v: %d bytes, %v", want, n, err)
		}
	}
}

func TestTransfersDoNotAllocate(t *testing.T) {
	direct, plain := pair(t)
	b := make([]byte, 1)
	allocations := testing.AllocsPerRun(200, func() {
		_, _ = direct.Write(b)
		_, _ = plain.Read(b)
		_, _ = plain.Write(b)
		if _, err := direct.Read(b); err != nil {
			t.Fatal(err)
		}
	})
	// Under the race detector, a pool drops a quarter of what it is given.
	if allocations > 1 {
		t.Errorf("a write and a read make %v allocations", allocations)
	}
}
