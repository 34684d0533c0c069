package http1_test

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/sys/socket"
	"github.com/pacelinehq/paceline/internal/testing/tcptest"
	"github.com/pacelinehq/paceline/routing/http1"
)

// A server with Nagle's algorithm sends the second part only once the first is acknowledged.
func TestAPartOfAResponseIsAcknowledgedAtOnce(t *testing.T) {
	for name, parts := range map[string][2]string{
		"a status line":       {"HTTP/1.1 200 OK\r\n", "Content-Length: 2\r\n\r\n{}"},
		"a head":              {"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n", "{}"},
		"half a body":         {"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{", "}"},
		"a chunk":             {"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n", "0\r\n\r\n"},
		"an interim response": {"HTTP/1.1 103 Early Hints\r\n\r\n", "HTTP/1.1 204 No Content\r\n\r\n"},
	} {
		t.Run(name, func(t *testing.T) {
			client, server := connectedPair(t)
			tcptest.DelayAcks(t, client, server)
			if _, err := io.WriteString(server, parts[0]); err != nil {
				t.Fatal(err)
			}

			readWhatHasArrived(t, client)
			if n := tcptest.Unacknowledged(t, server); n > 0 {
				t.Errorf("%d bytes are not acknowledged, so %q would wait", n, parts[1])
			}
		})
	}
}

// readWhatHasArrived reads a response until it has the head, or has to wait for the rest of it.
func readWhatHasArrived(t *testing.T, client *net.TCPConn) {
	r := http1.NewReader(socket.Direct(client), http1.Limits{})
	for wait := time.Millisecond; r.Buffered() == 0 && wait < time.Minute; wait *= 2 {
		_ = client.SetReadDeadline(time.Now().Add(wait))
		err := r.ReadResponse([]byte("POST"), new(http1.Response))
		if err == nil {
			return
		}
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatal(err)
		}
	}
}

func connectedPair(t *testing.T) (client, server *net.TCPConn) {
	l, err := net.ListenTCP("tcp4", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	client, err = net.DialTCP("tcp4", nil, l.Addr().(*net.TCPAddr))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })

	server, err = l.AcceptTCP()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Close() })
	return client, server
}
