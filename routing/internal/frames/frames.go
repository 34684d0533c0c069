// Package frames charges a client's HTTP/2 connection with the memory that net/http holds for it.
//
// net/http keeps a stream, with a goroutine, until its last frame is sent. A client that gives no window delays that
// long beyond the handler's end, and no hook reports it. So the open streams are counted by the frames that pass.
package frames

import (
	"encoding/binary"
	"sync"
	"sync/atomic"

	"github.com/pacelinehq/paceline/routing/internal/budget"
	"github.com/pacelinehq/paceline/routing/internal/header"
)

const (
	// MaxStreams bounds the streams of an HTTP/2 connection.
	MaxStreams = 250
	// StreamWindow bounds the unread bytes of one stream.
	StreamWindow = 256 << 10
	// ConnWindow bounds the unread bytes of all streams of a connection.
	ConnWindow  = 1 << 20
	streamBytes = 16 << 10 // of net/http, until the stream is closed
)

// The layout of a frame of HTTP/2 (RFC 9113, 3.4, 4.1 and 6).
const (
	prefaceSize   = 24
	frameHeadSize = 9
	frameData     = 0x0
	frameHeaders  = 0x1
	frameReset    = 0x3
	flagEndStream = 0x1
)

// frameHead is the fixed part of a frame.
type frameHead [frameHeadSize]byte

func (f *frameHead) length() int { return int(f[0])<<16 | int(f[1])<<8 | int(f[2]) }
func (f *frameHead) kind() byte  { return f[3] }
func (f *frameHead) endsStream() bool {
	return (f.kind() == frameData || f.kind() == frameHeaders) && f[4]&flagEndStream != 0
}
func (f *frameHead) stream() uint32 { return binary.BigEndian.Uint32(f[5:]) &^ (1 << 31) }

// frameScanner finds the frames in one direction of a connection, however its bytes are divided.
type frameScanner struct {
	skip int // what is left of the last frame
	head frameHead
	have int // of head
}

// scan calls visit for each head that b completes.
func (s *frameScanner) scan(b []byte, visit func(*frameHead)) {
	for len(b) > s.skip {
		n := copy(s.head[s.have:], b[s.skip:])
		b = b[s.skip+n:]
		s.skip = 0
		s.have += n
		if s.have == frameHeadSize {
			s.skip, s.have = s.head.length(), 0
			visit(&s.head)
		}
	}
	s.skip -= len(b)
}

// A connection's memory is charged in batches, so that most frames leave the budget alone.
const (
	streamBatch    = 4
	unstartedBatch = 16
	frameBatch     = 1024

	// net/http queues up to four requests for each running handler, and 10,000 frames of its own.
	maxUnstarted     = 5 * MaxStreams
	maxQueuedFrames  = 10 * frameBatch
	queuedFrameBytes = 64
)

// OpenStreams charges a connection of HTTP/2 with the memory that net/http holds for it outside of handlers.
type OpenStreams struct {
	claim    *budget.Claim
	handlers func() int // how many are running
	in, out  frameScanner
	windows  atomic.Int64

	mu      sync.Mutex
	ids     map[uint32]struct{}
	highest uint32
	// unstarted counts the requests that have not reached a handler, so that the size of their heads is unknown.
	unstarted int
	// unanswered counts the frames since the last write. Each may have queued a reply.
	unanswered int
	charged    int64
}

// NewOpenStreams returns the streams of a new connection. handlers returns how many of its handlers are running.
func NewOpenStreams(claim *budget.Claim, handlers func() int) *OpenStreams {
	return &OpenStreams{claim: claim, handlers: handlers, in: frameScanner{skip: prefaceSize}, ids: map[uint32]struct{}{}}
}

// Received follows the frames in bytes from the client.
func (o *OpenStreams) Received(b []byte) {
	o.in.scan(b, func(f *frameHead) {
		o.mu.Lock()
		o.unanswered = min(o.unanswered+1, maxQueuedFrames)
		switch id := f.stream(); {
		case f.kind() == frameHeaders && id > o.highest: // or it has trailers
			o.highest = id
			o.ids[id] = struct{}{}
			o.unstarted = min(o.unstarted+1, maxUnstarted)
		case f.kind() == frameReset:
			delete(o.ids, id)
		}
		o.chargeAndUnlock()
	})
}

// Sent follows the frames in bytes for the client.
func (o *OpenStreams) Sent(b []byte) {
	o.mu.Lock()
	o.unanswered = 0
	o.out.scan(b, func(f *frameHead) {
		if f.endsStream() || f.kind() == frameReset {
			delete(o.ids, f.stream())
		}
	})
	o.chargeAndUnlock()
}

// Started notes that a request has reached its handler.
func (o *OpenStreams) Started() {
	o.mu.Lock()
	o.unstarted = max(o.unstarted-1, 0)
	o.chargeAndUnlock()
}

// chargeAndUnlock brings the claim up to date. It charges without the lock, because shedding waits for net/http.
func (o *OpenStreams) chargeAndUnlock() {
	if o.handlers()+len(o.ids) < MaxStreams { // nothing is queued, so a request whose stream has ended is gone
		o.unstarted = min(o.unstarted, len(o.ids))
	}

	batched := func(n, batch int) int64 { return int64(n - n%batch) }
	bytes := batched(len(o.ids), streamBatch)*streamBytes + batched(o.unstarted, unstartedBatch)*header.MaxHead + batched(o.unanswered, frameBatch)*queuedFrameBytes
	change := bytes - o.charged
	o.charged = bytes
	o.mu.Unlock()

	if change != 0 {
		o.claim.Charge(budget.Cost{Bytes: change})
	}
}

// AddWindow accounts for a request's body, or with a negative size for its end. The connection's own window bounds the sum.
func (o *OpenStreams) AddWindow(size int64) {
	sum := o.windows.Add(size)
	o.claim.Charge(budget.Cost{Bytes: min(sum, ConnWindow) - min(sum-size, ConnWindow)})
}

// WindowFor returns how much net/http may buffer of a request's body with a Content-Length; -1 is unknown.
func WindowFor(length int64) int64 {
	if length < 0 {
		return StreamWindow
	}
	return min(length, StreamWindow)
}
