package h2c

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/routing/internal/header"
)

const (
	// GRPCStatusField is the header or trailer with the status of a call.
	GRPCStatusField = "Grpc-Status"
	// GRPCOK is the status of a call that has succeeded.
	GRPCOK = "0"
	// GRPCUnavailable is the status after which clients call again.
	GRPCUnavailable = "14"
	// GRPCPrefixSize is the size of a message's flag and length.
	GRPCPrefixSize = 5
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

// A gRPC owner cannot choose its HTTP status, and its clients treat a reset stream as INTERNAL, which few retry. So it
// refuses a call with a gRPC error, and a stream whose shard has moved ends with the status UNAVAILABLE. See ADR 124.

// BeginsWithRefusal reports whether the head of the response is an owner's refusal.
func (c *Call) BeginsWithRefusal() bool { return hasRefusal(c.response.Header) }

// EndsWithRefusal reports whether the trailers of a response that was read to its end are an owner's refusal.
func (c *Call) EndsWithRefusal() bool { return hasRefusal(c.response.Trailer) }

// EndAsMoved ends an owner's gRPC stream with UNAVAILABLE, after the message that is under way. It reports false if the
// response is no such stream.
func (c *Call) EndAsMoved() bool {
	if c.stream != nil {
		c.stream.endAsMoved()
	}
	return c.stream != nil
}

func hasRefusal(fields http.Header) bool {
	status := fields.Get(GRPCStatusField)
	return status != "" && status != GRPCOK && fields[header.ShardRefused] != nil
}

// hasStatusInTrailers reports whether a gRPC response will end with its status. That of gRPC-Web is part of the body.
func hasStatusInTrailers(resp *http.Response) bool {
	return !strings.HasPrefix(resp.Header.Get("Content-Type"), "application/grpc-web") && resp.Header.Get(GRPCStatusField) == ""
}

// awaitRefusal waits for what follows the head of a gRPC response, and copies a refusal from the trailers into the head.
// Servers on net/http, such as connect-go, send a head before any trailers. The wait is short, because the client of a
// quiet stream may wait for the head.
func awaitRefusal(resp *http.Response, most time.Duration) {
	if !hasStatusInTrailers(resp) {
		return
	}
	body := readAhead(resp.Body)
	resp.Body = body

	select {
	case <-body.done:
	case <-time.After(most):
		return
	}
	if len(body.first) == 0 && body.err == io.EOF && hasRefusal(resp.Trailer) {
		resp.Header[GRPCStatusField] = resp.Trailer[GRPCStatusField]
		resp.Header[header.ShardRefused] = resp.Trailer[header.ShardRefused]
	}
}

// startedBody is a body whose first read has begun. Closing it ends that read.
type startedBody struct {
	io.ReadCloser
	done  chan struct{} // closed when first and err are the result of that read
	first []byte
	err   error
}

func readAhead(body io.ReadCloser) *startedBody {
	const size = 512 // most messages then still go to the client in one piece
	b := &startedBody{ReadCloser: body, done: make(chan struct{})}
	go func() {
		defer close(b.done)
		first := make([]byte, size)
		n, err := body.Read(first)
		b.first, b.err = first[:n], err
	}()
	return b
}

// Read implements [io.Reader].
func (b *startedBody) Read(p []byte) (int, error) {
	<-b.done
	switch {
	case len(b.first) > 0:
		n := copy(p, b.first)
		b.first = b.first[n:]
		return n, nil
	case b.err != nil:
		return 0, b.err
	}
	return b.ReadCloser.Read(p)
}

// ownerStream is the body of an owner's gRPC response. When the shard has moved, or the owner has gone, it ends between
// two messages with UNAVAILABLE. Within a message it can only break off.
type ownerStream struct {
	io.ReadCloser
	resp   *http.Response
	cancel context.CancelFunc // of the call

	mu       sync.Mutex
	messages messageScanner
	isMoved  bool
}

// newOwnerStream takes the place of a response's body. It returns nil for gRPC-Web, whose status is part of the body,
// and for a response that has its status already.
func newOwnerStream(resp *http.Response, cancel context.CancelFunc) *ownerStream {
	if !hasStatusInTrailers(resp) {
		return nil
	}
	s := &ownerStream{ReadCloser: resp.Body, resp: resp, cancel: cancel}
	resp.Body = s
	return s
}

// endAsMoved ends the stream now, or after the message that is under way.
func (s *ownerStream) endAsMoved() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isMoved = true
	if s.messages.isBetween() {
		s.cancel() // which ends a Read that waits
	}
}

// Read implements [io.Reader].
func (s *ownerStream) Read(p []byte) (int, error) {
	n, err := s.ReadCloser.Read(p)

	s.mu.Lock()
	defer s.mu.Unlock()
	passed := 0
	for passed < n && (!s.isMoved || !s.messages.isBetween()) {
		passed += s.messages.scan(p[passed:n])
	}

	switch {
	case !s.messages.isBetween() || (err == io.EOF && passed == n):
		return passed, err
	case s.isMoved:
		return passed, s.end("the shard has moved; call again")
	case err != nil && !errors.Is(err, context.Canceled): // an old owner may exit before this node hears of the move
		return passed, s.end("the owner of the shard has broken off the call")
	}
	return passed, err
}

func (s *ownerStream) end(message string) error {
	s.resp.Trailer = http.Header{GRPCStatusField: {GRPCUnavailable}, "Grpc-Message": {message}}
	return io.EOF
}

// messageScanner follows the framing of gRPC: each message has a prefix that ends with its length.
type messageScanner struct {
	prefix [GRPCPrefixSize]byte
	filled int   // bytes of the next prefix
	left   int64 // bytes of the present message
}

func (m *messageScanner) isBetween() bool { return m.filled == 0 && m.left == 0 }

// scan passes the bytes of p up to the end of a prefix or a message, and returns their number.
func (m *messageScanner) scan(p []byte) int {
	if m.left > 0 {
		n := min(m.left, int64(len(p)))
		m.left -= n
		return int(n)
	}

	n := copy(m.prefix[m.filled:], p)
	m.filled += n
	if m.filled == GRPCPrefixSize {
		m.filled, m.left = 0, int64(binary.BigEndian.Uint32(m.prefix[1:]))
	}
	return n
}
