package proxy

import (
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/routing/internal/frames"
	"github.com/pacelinehq/paceline/routing/internal/timed"
)

// h2conn is a client's connection between its TLS, if any, and net/http.
//
// net/http flushes the HEADERS frame of a response before it looks at the body. When the whole body is known
// to follow, h2conn holds that frame back, so that a small response is one TLS record and one system call.
type h2conn struct {
	net.Conn
	c     *conn
	early []byte // read before net/http got the connection
	ended chan struct{}
	once  sync.Once

	// handlers counts the streams whose handler has begun, and finished.
	handlers requestCount
	streams  *frames.OpenStreams
	// bodyFollows is set by a stream that is about to send a small response, and cleared by the next write.
	bodyFollows atomic.Bool

	mu      sync.Mutex // held during a write
	held    []byte
	release *time.Timer  // sends held if flow control keeps the body back
	out     timed.Socket // the same connection, for its write deadline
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

// Write implements [net.Conn].
func (h *h2conn) Write(b []byte) (int, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	bodyFollows := h.bodyFollows.Swap(false)

	out := b
	switch {
	case len(h.held) > 0:
		h.release.Stop()
		out = append(h.held, b...)
		h.held = out[:0]
	case bodyFollows && frames.IsHeadWithoutBody(b):
		h.hold(b)
		return len(b), nil
	}

	err := h.send(out)
	if err != nil {
		return 0, err
	}
	return len(b), nil
}

func (h *h2conn) runningHandlers() int {
	finished := h.handlers.finished.Load()
	return int(h.handlers.begun.Load() - finished)
}

func (h *h2conn) finishHandler() {
	h.c.lastUsed.Store(int64(h.c.now()))
	h.handlers.finished.Add(1)
}

// hold keeps a frame for the next write. h.mu is held.
func (h *h2conn) hold(frame []byte) {
	h.held = append(h.held, frame...)
	if h.release == nil {
		h.release = time.AfterFunc(h.c.p.timing.holdHead, h.sendHeld)
		return
	}
	h.release.Reset(h.c.p.timing.holdHead)
}

func (h *h2conn) sendHeld() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.held) > 0 {
		_ = h.send(h.held) // which closes the connection after an error
		h.held = h.held[:0]
	}
}

// send writes to the client. It closes the connection of one that has stopped reading: the
// deadlines of its streams would only send resets, which it does not read either. h.mu is held.
func (h *h2conn) send(b []byte) error {
	h.out.WriteIn(h.c.now(), h.c.p.timing.stuck)
	_, err := h.Conn.Write(b)
	if err != nil {
		h.abort()
	}
	h.streams.Sent(b)
	return err
}

// SetWriteDeadline implements [net.Conn]. Each write has its own deadline, so net/http's are ignored.
func (h *h2conn) SetWriteDeadline(time.Time) error { return nil }

// Close implements [net.Conn].
func (h *h2conn) Close() error {
	defer h.once.Do(func() { close(h.ended) })
	return h.Conn.Close()
}

// abort closes the connection without waiting to send the end of TLS.
func (h *h2conn) abort() {
	_ = h.c.nc.Close()
	_ = h.Close()
}

// wait returns when the connection has ended. It ends one that has run no handler for timing.abandoned: net/http
// would have closed it as idle, unless the client gives no window for a small response, which has no deadline of its own.
func (h *h2conn) wait() {
	tick := time.NewTicker(h.c.p.timing.abandoned)
	defer tick.Stop()

	var finished uint64 // at the last tick
	for {
		select {
		case <-h.ended:
			return
		case <-tick.C:
		}

		if h.handlers.begun.Load() == finished {
			h.abort()
			return
		}
		finished = h.handlers.finished.Load()
	}
}
