package proxy

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/budget"
	"github.com/pacelinehq/paceline/routing/internal/outlet"
)

// listenerBytes is what a listener takes beside its client's connection.
const listenerBytes = 4 << 10

// listenerConn implements [outlet.Socket] for HTTP/1.
type listenerConn struct {
	conn  *conn
	stall time.Duration
	// early is what the client has sent behind its request.
	early []byte
}

// begin returns the head of the stream, and gives back the buffers of the request, which a listener would hold for hours.
func (l *listenerConn) begin(head *http1.Response) []byte {
	c, w := l.conn, l.conn.w
	out := c.appendAnswerHead(nil, head, framingAsIs, true)

	detach(&w.req)
	l.early = slices.Clone(w.reader.Take(w.reader.Buffered()))
	w.body, w.toClient, w.toInstance = nil, nil, nil
	w.reader.Release()

	c.claim.Set(c.ownCost().Plus(memory(listenerBytes + int64(c.headSize))))
	return out
}

// Write implements [outlet.Transport].
func (l *listenerConn) Write(b []byte) (int, error) {
	l.conn.WriteIn(l.conn.now(), l.stall)
	return l.conn.Conn.Write(b)
}

// Abort implements [outlet.Transport].
func (l *listenerConn) Abort() { _ = l.conn.nc.Close() }

// closeWrite ends the server's direction.
func (l *listenerConn) closeWrite() {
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
