//go:build linux

package relay

import (
	"io"
	"net"
)

// NewPair returns the writer to a pair's instance, and a function that forwards the instance's data to the client.
func NewPair(client, instance *net.TCPConn) (io.Writer, func()) {
	p := &pair{client: newSide(client), instance: newSide(instance)}
	return p.instance.writer, func() { p.forward(p.client, p.instance) }
}
