package proxy

import (
	"net"
	"strings"

	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/header"
)

// WatchAfterFailedUpload watches a client that has left, while the body copy of a failed upload still has its reader.
// It calls onLeft when it notices that. endCopy makes the copy give up the reader.
func WatchAfterFailedUpload(client net.Conn, onLeft func()) (endCopy, stop func()) {
	c := &conn{w: &work{reader: http1.NewReader(strings.NewReader(""), header.RequestLimits())}}
	c.Conn = client

	b := &bodyCopy{from: c, received: make(chan struct{})}
	failed := &upload{from: b, done: make(chan struct{})}
	close(failed.done)

	return func() { close(b.received) }, c.watch(failed, onLeft)
}
