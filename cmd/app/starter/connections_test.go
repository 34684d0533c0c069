//go:build linux

package starter_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"
)

func dial(t *testing.T, url string) *net.TCPConn {
	t.Helper()
	conn, err := net.Dial("tcp", strings.TrimPrefix(url, "http://"))
	must(t, err)
	t.Cleanup(func() { _ = conn.Close() })

	must(t, conn.SetDeadline(time.Now().Add(deadline)))
	return conn.(*net.TCPConn)
}

// keepsConnections sends a request twice on each of two connections, so an idle one must not hold up the other.
func keepsConnections(t *testing.T, url, method, path, body string) {
	t.Helper()
	var conns [2]net.Conn
	for n := range 4 {
		if n < 2 {
			conns[n] = dial(t, url)
		}
		conn := conns[n%2]

		req, err := http.NewRequestWithContext(t.Context(), method, url+path, strings.NewReader(body))
		must(t, err)
		must(t, req.Write(conn))

		resp, err := http.ReadResponse(bufio.NewReader(conn), req)
		must(t, err)
		if resp.StatusCode != http.StatusOK || resp.Close {
			t.Fatalf("request %d gets %s %s with %v", n+1, resp.Proto, resp.Status, resp.Header)
		}
		_, err = io.Copy(io.Discard, resp.Body)
		must(t, err)
		must(t, resp.Body.Close())
	}
}

// runsNoRequestInABody sends a head whose body looks like a request. A server that leaves the body unread must close the connection.
func runsNoRequestInABody(t *testing.T, url, head string) {
	t.Helper()
	const inner = "GET /healthz HTTP/1.1\r\nHost: a\r\n\r\n"
	conn := dial(t, url)
	_, err := fmt.Fprintf(conn, "%sContent-Length: %d\r\n\r\n%s", head, len(inner), inner)
	must(t, err)
	must(t, conn.CloseWrite())

	text, _ := io.ReadAll(conn) // a server that closes with unread bytes resets the connection
	if strings.Count(string(text), "HTTP/1.") > 1 {
		t.Errorf("one request has got two responses:\n%s", text)
	}
}
