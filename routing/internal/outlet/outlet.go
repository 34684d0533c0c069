// Package outlet is the client's side of a durable key's listener: a WebSocket or an event stream (ADR 136).
//
// An outlet queues what is published, and never makes its sender wait. A goroutine writes only while the queue has bytes, so an
// idle listener has no writer. Frames come encoded for all their listeners, which is why the WebSocket library only reads.
package outlet

import (
	"bytes"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/internal/durablekeys"
	"github.com/pacelinehq/paceline/routing/internal/budget"
)

const (
	// MaxQueue is how many bytes may wait for one client. One poll can bring a turn's largest publication, and a little more.
	MaxQueue = 4 << 20
	// itemBytes is what a queued frame takes beside its bytes. A pong has only two of those.
	itemBytes = 32
	// freeQueue is the part of a queue that is not charged.
	freeQueue = 4 << 10
	// maxWrite is up to how many bytes small frames are joined.
	maxWrite = 32 << 10
	// closeWait is how long a client has to read its last frames.
	closeWait = 5 * time.Second
	// KeepAlive is after how long a silent client gets a ping, and the interval of an event stream's comments.
	KeepAlive = 25 * time.Second
)

// Transport is the connection or stream beneath an outlet.
type Transport interface {
	// Write has a deadline. It is not called concurrently.
	Write(b []byte) (int, error)
	// Abort ends reads and writes. Any goroutine may call it.
	Abort()
}

// protocol encodes for an outlet.
type protocol interface {
	frame(f *durablekeys.SharedFrame) []byte
	closing(why durablekeys.Reason) []byte
}

// Outlet implements [durablekeys.Connection] and [durablekeys.Client].
type Outlet struct {
	protocol protocol
	to       Transport
	claim    *budget.Claim
	// flushed is closed after the last write.
	flushed chan struct{}

	mu    sync.Mutex
	queue [][]byte
	// bytes counts the queue and the write under way.
	bytes     int
	isWriting bool
	// reason is "" until it is closed. deadline then aborts the transport.
	reason   durablekeys.Reason
	deadline *time.Timer
}

func newOutlet(p protocol, to Transport, claim *budget.Claim) *Outlet {
	return &Outlet{protocol: p, to: to, claim: claim, flushed: make(chan struct{})}
}

// Send implements [durablekeys.Connection].
func (o *Outlet) Send(f *durablekeys.SharedFrame) { o.SendRaw(o.protocol.frame(f)) }

// SendRaw queues bytes, which must not change afterwards. It closes an outlet whose queue is full.
func (o *Outlet) SendRaw(b []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()

	switch {
	case o.reason != "":
	case o.bytes+len(b) > MaxQueue:
		o.resize(-sizeOf(o.queue))
		o.queue = nil
		o.closeWith(durablekeys.TooSlow, o.protocol.closing(durablekeys.TooSlow))
	default:
		o.push(b)
	}
}

// Close implements [durablekeys.Connection]. Any goroutine may call it, and the first reason counts.
func (o *Outlet) Close(why durablekeys.Reason) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.closeWith(why, o.protocol.closing(why))
}

// HasLeft implements [durablekeys.Client].
func (o *Outlet) HasLeft() bool { return o.Reason() != "" }

// Reason returns why the outlet was closed; "" while it is open.
func (o *Outlet) Reason() durablekeys.Reason {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.reason
}

// Finish closes the outlet unless that has happened, and waits for its last write. The transport is not used afterwards.
func (o *Outlet) Finish() {
	o.Close(durablekeys.ByClient)
	<-o.flushed

	o.mu.Lock()
	defer o.mu.Unlock()
	o.deadline.Stop()
	o.to = nil
}

// closeWith queues the last bytes. The caller has the lock.
func (o *Outlet) closeWith(why durablekeys.Reason, last []byte) {
	if o.reason == "" {
		o.reason, o.deadline = why, time.AfterFunc(closeWait, o.abort)
		o.push(last)
	}
}

func (o *Outlet) abort() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.to != nil {
		o.to.Abort()
	}
}

// push queues bytes. The caller has the lock.
func (o *Outlet) push(b []byte) {
	o.queue = append(o.queue, b)
	o.resize(len(b) + itemBytes)
	if !o.isWriting {
		o.isWriting = true
		go o.write(o.to)
	}
}

// resize changes the count of bytes, and their charge. The caller has the lock.
func (o *Outlet) resize(by int) {
	more := int64(max(0, o.bytes+by-freeQueue) - max(0, o.bytes-freeQueue))
	o.bytes += by
	if more > 0 {
		o.claim.Charge(budget.Cost{Bytes: more})
	} else if more < 0 {
		o.claim.Give(budget.Cost{Bytes: -more})
	}
}

// write empties the queue. After an error it discards the rest.
func (o *Outlet) write(to Transport) {
	var err error
	for b := o.take(0); b != nil; b = o.take(len(b)) {
		if err != nil {
			continue
		}
		if _, err = to.Write(b); err != nil {
			o.Close(reasonOf(err))
			o.abort()
		}
	}
}

// take counts some bytes as written, and returns the next ones. With nil, it ends the writer.
func (o *Outlet) take(written int) []byte {
	o.mu.Lock()
	defer o.mu.Unlock()

	o.resize(-written)
	if len(o.queue) == 0 {
		o.queue, o.isWriting = nil, false
		if o.reason != "" {
			close(o.flushed)
		}
		return nil
	}

	count := 1
	for size := len(o.queue[0]); count < len(o.queue) && size+len(o.queue[count]) <= maxWrite; count++ {
		size += len(o.queue[count])
	}
	next := o.queue[0]
	if count > 1 {
		next = bytes.Join(o.queue[:count], nil)
	}

	clear(o.queue[:count])
	o.queue = o.queue[count:]
	o.resize(-count * itemBytes)
	return next
}

func sizeOf(queue [][]byte) (size int) {
	for _, b := range queue {
		size += len(b) + itemBytes
	}
	return size
}

// reasonOf returns the reason for an error of a write.
func reasonOf(err error) durablekeys.Reason {
	if isTimeout(err) {
		return durablekeys.TooSlow
	}
	return durablekeys.ByClient
}
