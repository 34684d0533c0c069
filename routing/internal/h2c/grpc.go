package h2c

import (
	"io"
	"time"

	"github.com/pacelinehq/paceline/routing/internal/header"
)

const (
	// GRPCStatusField is the header or trailer with the status of a call.
	GRPCStatusField = "Grpc-Status"
	// GRPCOK is the status of a call that has succeeded.
	GRPCOK = "0"
	// streamsAfter is how long after its head a response that still has messages is taken for a stream.
	streamsAfter = 250 * time.Millisecond
)

// IsGRPC reports whether the response, whose head has arrived, is one of gRPC.
func (c *Call) IsGRPC() bool { return header.IsGRPC(c.response.Header.Get("Content-Type")) }

// GRPCStatus returns the status of a response whose body was read to its end; "" if it has none, as with gRPC-Web.
func (c *Call) GRPCStatus() string {
	if status := c.response.Header.Get(GRPCStatusField); status != "" {
		return status
	}
	return c.response.Trailer.Get(GRPCStatusField)
}

// streamBody is the body of a gRPC response. A stream may never end well, so a message that comes after
// streamsAfter is a sign that the instance works. An earlier one may precede an error.
type streamBody struct {
	io.ReadCloser
	call  *Call
	since time.Duration
}

// Read implements [io.Reader].
func (b *streamBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if now := b.call.to.Clock.Now(); n > 0 && now-b.since >= streamsAfter {
		b.call.to.Works(now)
	}
	return n, err
}
