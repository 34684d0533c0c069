package portstream_test

import (
	"io"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/tcptest"
)

// A server with Nagle's algorithm sends the body only once its own node has acknowledged the head.
func TestAHeadIsAcknowledgedAtOnce(t *testing.T) {
	const head = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n"
	client, server := newSessionScene(t).connect()
	tcptest.DelayAcks(t, client, server)

	_, err := io.WriteString(server, head)
	must(t, err)
	_, err = io.ReadFull(client, make([]byte, len(head)))
	must(t, err)

	if n := tcptest.Unacknowledged(t, server); n > 0 {
		t.Errorf("%d bytes are not acknowledged", n)
	}
}
