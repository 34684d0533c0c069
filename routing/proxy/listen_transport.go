package proxy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/internal/sys/socket"
	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/budget"
	"github.com/pacelinehq/paceline/routing/internal/outlet"
)

const (
	// listenerBytes is what a listener takes beside its client's connection.
	listenerBytes = 4 << 10
	// maxCopiedChunk is up to how many bytes a chunk is copied, to send it in one write. Larger ones stay shared among their listeners.
	maxCopiedChunk = 4 << 10
	// lastChunkWait is how long the end of an event stream may delay its closing turn.
	lastChunkWait = time.Second
)

// listenerConn implements [outlet.Socket] for HTTP/1.
type listenerConn struct {
	conn    *conn
	stall   time.Duration
	framing bodyFraming
	// early is what the client has sent behind its request.
	early []byte
}

// beginEvents is [listenerConn.begin] for an event stream. Without chunks, some clients wait until they have a full buffer.
func (l *listenerConn) beginEvents(head *http1.Response) {
	head.Body = http1.BodyUntilClose
	l.begin(head, framingFor(head, l.conn.w.req.Minor))
}

// begin sends the head of the stream, and gives back the buffers of the request, which a listener would hold for hours.
// After an error it aborts the connection, unless that is broken and may still have messages to read.
func (l *listenerConn) begin(head *http1.Response, framing bodyFraming) {
	c, w := l.conn, l.conn.w
	_, err := l.Write(c.appendAnswerHead(nil, head, framing, true))
	if errors.Is(err, os.ErrDeadlineExceeded) {
		l.Abort()
	}
	l.framing = framing

	detach(&w.req)
	l.early = slices.Clone(w.reader.Take(w.reader.Buffered()))
	w.body, w.toClient, w.toInstance = nil, nil, nil
	w.reader.Release()

	c.claim.Set(c.ownCost().Plus(memory(listenerBytes + int64(c.headSize))))
}

// Write implements [outlet.Transport]. After an error it ends the server's direction, so that no later frame follows a gap.
func (l *listenerConn) Write(b []byte) (int, error) {
	n, err := l.write(b)
	if err == nil {
		return n, nil
	}

	if tcp, isTCP := socket.TCP(l.conn.nc); isTCP {
		_ = tcp.CloseWrite() // it fails on a connection that is broken already
	}
	return n, err
}

func (l *listenerConn) write(b []byte) (int, error) {
	l.conn.WriteIn(l.conn.now(), l.stall)
	if l.framing != framingChunked {
		return l.conn.Conn.Write(b)
	}

	err := writeChunk(l.conn.Conn, b)
	if err != nil {
		return 0, err
	}
	return len(b), nil
}

// writeChunk writes b, which must not be empty, as one chunk of HTTP/1.1.
func writeChunk(to io.Writer, b []byte) error {
	if len(b) <= maxCopiedChunk {
		_, err := fmt.Fprintf(to, "%x\r\n%s\r\n", len(b), b)
		return err
	}

	parts := net.Buffers{fmt.Appendf(nil, "%x\r\n", len(b)), b, []byte("\r\n")}
	_, err := parts.WriteTo(to)
	return err
}

// Abort implements [outlet.Transport].
func (l *listenerConn) Abort() { _ = l.conn.nc.Close() }

// closeWrite ends the server's direction.
func (l *listenerConn) closeWrite() {
	if l.framing == framingChunked {
		l.conn.WriteIn(l.conn.now(), lastChunkWait)
		_, _ = io.WriteString(l.conn.Conn, "0\r\n\r\n")
	}

	if half, canClose := l.conn.Conn.(closeWriter); canClose {
		_ = half.CloseWrite()
	}
}

// ReadWithin implements [outlet.Socket].
func (l *listenerConn) ReadWithin(b []byte, wait time.Duration) (int, error) {
	if len(l.early) > 0 {
		n := copy(b, l.early)
		l.early = l.early[n:]
		return n, nil
	}

	l.conn.ReadIn(l.conn.now(), wait)
	return l.conn.Conn.Read(b)
}

// serveEvents returns once the stream has been closed, or its client has left or has sent anything.
func (l *listenerConn) serveEvents(events outlet.Events) {
	client, left := context.WithCancel(context.Background())
	l.conn.ForgetReadDeadline()
	_ = l.conn.SetReadDeadline(time.Time{})
	go func() {
		defer left()
		_, _ = l.conn.Conn.Read(make([]byte, 1))
	}()

	events.Serve(client)
	l.conn.Interrupt()
	<-client.Done()
}

// closeIfVanished makes the connection fail once its client stops acknowledging data. An event stream has no pongs, and its
// comments switch TCP's keep-alive off, so the kernel would otherwise retransmit them for a quarter of an hour.
func (c *conn) closeIfVanished(limit *socket.AckLimit) (release func()) {
	return limit.Hold(c.nc, c.p.timing.unacknowledged)
}

// listenerStream implements [outlet.Transport] for HTTP/2.
type listenerStream struct {
	*h2stream
	stall time.Duration
}

// beginListenerStream sends the head of an event stream. An error shows in the next write.
func beginListenerStream(s *h2stream, head *http1.Response, stall time.Duration) listenerStream {
	s.w.claim.Give(budget.Cost{Files: 1}) // it has no connection to an instance

	s.copyFields(head)
	s.w.setHSTS(s.rw.Header())
	s.answered = true
	s.rw.WriteHeader(http.StatusOK)

	l := listenerStream{s, stall}
	_, _ = l.Write(nil)
	return l
}

// Write implements [outlet.Transport].
func (l listenerStream) Write(b []byte) (int, error) { return l.writeEvents(b, l.stall) }

// Abort implements [outlet.Transport].
func (l listenerStream) Abort() { l.reset() }
