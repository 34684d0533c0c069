package proxy

import (
	"bytes"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/internal/sys/socket"
	"github.com/pacelinehq/paceline/routing/internal/frames"
	"github.com/pacelinehq/paceline/routing/internal/timed"
)

// h2conn is a client's connection between its TLS, if any, and net/http.
//
// net/http flushes whenever it has no frame queued, even between the head and the body of a response. h2conn gathers
// those writes, and [h2conn.run] sends them, so that streams which finish together share a TLS record and a system call.
type h2conn struct {
	net.Conn
	c     *conn
	early []byte // read before net/http got the connection

	// handlers counts the streams whose handler has begun, and finished.
	handlers requestCount
	streams  *frames.OpenStreams
	// ackLimit is held by the event streams of listeners.
	ackLimit socket.AckLimit

	isClosed atomic.Bool
	// wake tells run that bytes were gathered, or that the connection was closed.
	wake chan struct{}

	// mu is held while bytes are sent, so a client that does not read blocks net/http's next write.
	mu       sync.Mutex
	gathered *bytes.Buffer // nil if nothing waits to be sent
	out      timed.Socket  // the same connection, for its write deadline
}

var gatherPool = sync.Pool{New: func() any { return bytes.NewBuffer(make([]byte, 0, maxGathered)) }}

// newH2Conn wraps a connection; early is what was read of it.
func newH2Conn(c *conn, early []byte) *h2conn {
	h := &h2conn{Conn: c.Conn, c: c, early: bytes.Clone(early), wake: make(chan struct{}, 1)}
	h.out = timed.Socket{Conn: c.Conn, Clock: c.Clock}
	h.streams = frames.NewOpenStreams(&c.claim, h.runningHandlers)
	return h
}

// Read implements [net.Conn].
func (h *h2conn) Read(b []byte) (n int, err error) {
	if len(h.early) > 0 {
		n = copy(b, h.early)
		h.early = h.early[n:]
	} else {
		n, err = h.Conn.Read(b)
	}
	h.streams.Received(b[:n])
	return n, err
}

// Write implements [net.Conn]. If sending gathered bytes fails later, the connection closes, and the next write fails.
func (h *h2conn) Write(b []byte) (int, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.gathered != nil && len(b) > h.gathered.Available() {
		h.flushLocked()
	}

	if h.isClosed.Load() {
		return 0, net.ErrClosed
	}
	if len(b) > maxGathered {
		return h.send(b)
	}

	if h.gathered == nil {
		h.c.claim.Charge(memory(maxGathered))
		h.gathered = gatherPool.Get().(*bytes.Buffer)
		h.wakeUp()
	}
	return h.gathered.Write(b)
}

func (h *h2conn) wakeUp() {
	select {
	case h.wake <- struct{}{}:
	default:
	}
}

// flush sends the gathered bytes, and gives their buffer back.
func (h *h2conn) flush() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.flushLocked()
}

func (h *h2conn) flushLocked() {
	if h.gathered == nil {
		return
	}
	_, _ = h.send(h.gathered.Bytes()) // which closes the connection after an error

	h.gathered.Reset()
	gatherPool.Put(h.gathered)
	h.gathered = nil
	h.c.claim.Give(memory(maxGathered))
}

// send writes to the client. It closes the connection of one that has stopped reading: the
// deadlines of its streams would only send resets, which it does not read either. h.mu is held.
func (h *h2conn) send(b []byte) (int, error) {
	h.out.WriteIn(h.c.now(), h.c.p.timing.stuck)
	n, err := h.Conn.Write(b)
	if err != nil {
		h.abort()
	}
	h.streams.Sent(b)
	return n, err
}

// SetWriteDeadline implements [net.Conn]. Each write has its own deadline, so net/http's are ignored.
func (h *h2conn) SetWriteDeadline(time.Time) error { return nil }

// Close implements [net.Conn]. It refuses further writes, and leaves it to run to send the gathered bytes and close
// the socket. It must not wait for the client, because net/http closes all connections of a server one after the other.
func (h *h2conn) Close() error {
	h.isClosed.Store(true)
	h.wakeUp()
	return nil
}

// abort closes the connection without sending the gathered bytes or the end of TLS.
func (h *h2conn) abort() {
	_ = h.c.nc.Close()
	_ = h.Close()
}

func (h *h2conn) runningHandlers() int {
	finished := h.handlers.finished.Load()
	return int(h.handlers.begun.Load() - finished)
}

func (h *h2conn) finishHandler() {
	h.c.lastUsed.Store(int64(h.c.now()))
	h.handlers.finished.Add(1)
}

// run sends gathered bytes until the connection has ended. It ends one that has run no handler for timing.abandoned: net/http
// would have closed it as idle, unless the client gives no window for a small response, which has no deadline of its own.
func (h *h2conn) run() {
	tick := time.NewTicker(h.c.p.timing.abandoned)
	defer tick.Stop()

	var finished uint64 // at the last tick
	for !h.isClosed.Load() {
		select {
		case <-h.wake:
			runtime.Gosched() // streams that are ready to run add their frames first
			h.flush()
		case <-tick.C:
			if h.handlers.begun.Load() == finished {
				h.abort()
			}
			finished = h.handlers.finished.Load()
		}
	}

	h.flush() // a last response, or GOAWAY
	_ = h.Conn.Close()
}
