// Package outlet is the client's side of a durable key's listener: a WebSocket or an event stream (ADR 136).
//
// An outlet queues what is published, and never makes its sender wait. A goroutine writes only while the queue has bytes, so an
// idle listener has no writer. Frames come encoded for all their listeners, which is why the WebSocket library only reads.
package outlet

import (
	"sync"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/internal/async"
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
	// keepAliveBatch is the interval at which pings and comments are sent. A longer one would delay requests by larger bursts.
	keepAliveBatch = 250 * time.Millisecond
)

// untilKeepAlive returns [KeepAlive], shortened so that it ends with a batch. Otherwise each idle listener would wake the
// process once for its ping, and once more for the pong.
func untilKeepAlive() time.Duration {
	return KeepAlive - keepAliveBatch + async.UntilTick(keepAliveBatch)
}

// Transport is the connection or stream beneath an outlet.
type Transport interface {
	// Write has a deadline. It is not called concurrently. After any other error, all later writes fail, and the client's side ends.
	Write(b []byte) (int, error)
	// Abort ends reads and writes. Any goroutine may call it.
	Abort()
}

// protocol encodes for an outlet.
type protocol interface {
	frame(f *durablekeys.SharedFrame) []byte
	closing(why durablekeys.Reason) []byte
}

// item is a frame in a queue. share is the part of its bytes that the outlet is charged with, because others have them too.
type item struct {
	b     []byte
	share int
}

// Outlet implements [durablekeys.Connection] and [durablekeys.Client].
type Outlet struct {
	protocol protocol
	to       Transport
	claim    *budget.Claim
	// flushed is closed after the last write.
	flushed chan struct{}

	mu sync.Mutex
	// queue begins with the items of the write under way, which taken counts.
	queue     []item
	taken     int
	isWriting bool
	// bytes is the size of the queue, and cost that of its shares.
	bytes, cost int
	// reason is "" until it is closed. deadline then aborts the transport.
	reason   durablekeys.Reason
	deadline *time.Timer
}

func newOutlet(p protocol, to Transport, claim *budget.Claim) *Outlet {
	return &Outlet{protocol: p, to: to, claim: claim, flushed: make(chan struct{})}
}

// Send implements [durablekeys.Connection].
func (o *Outlet) Send(f *durablekeys.SharedFrame) {
	b := o.protocol.frame(f)
	o.send(item{b, len(b) / max(1, f.Receivers)})
}

// SendRaw queues bytes, which must not change afterwards.
func (o *Outlet) SendRaw(b []byte) { o.send(item{b, len(b)}) }

// send closes an outlet whose queue is full.
func (o *Outlet) send(i item) {
	o.mu.Lock()
	defer o.mu.Unlock()

	switch {
	case o.reason != "":
	case o.bytes+len(i.b) > MaxQueue:
		o.release(o.queue[o.taken:])
		o.queue = o.queue[:o.taken]
		o.closeWith(durablekeys.TooSlow, o.protocol.closing(durablekeys.TooSlow))
	default:
		o.push(i)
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
		o.push(item{last, len(last)})
	}
}

func (o *Outlet) abort() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.to != nil {
		o.to.Abort()
	}
}

// push queues an item. The caller has the lock.
func (o *Outlet) push(i item) {
	o.queue = append(o.queue, i)
	o.bytes += len(i.b) + itemBytes
	o.setCost(o.cost + i.share + itemBytes)

	if !o.isWriting {
		o.isWriting = true
		go o.write(o.to)
	}
}

// release stops counting items that leave the queue. The caller has the lock.
func (o *Outlet) release(items []item) {
	cost := o.cost
	for _, i := range items {
		o.bytes -= len(i.b) + itemBytes
		cost -= i.share + itemBytes
	}
	o.setCost(cost)
	clear(items)
}

// setCost changes the queue's cost, and its charge. The caller has the lock.
func (o *Outlet) setCost(cost int) {
	more := int64(max(0, cost-freeQueue) - max(0, o.cost-freeQueue))
	o.cost = cost
	if more > 0 {
		o.claim.Charge(budget.Cost{Bytes: more})
	} else if more < 0 {
		o.claim.Give(budget.Cost{Bytes: -more})
	}
}

// write empties the queue. After an error it discards the rest. A broken connection does not close the outlet: its reader
// does that, once it has passed on the messages that had arrived.
func (o *Outlet) write(to Transport) {
	var err error
	for b := o.take(); b != nil; b = o.take() {
		if err != nil {
			continue
		}

		_, err = to.Write(b)
		if isTimeout(err) {
			o.Close(durablekeys.TooSlow)
			o.abort()
		}
	}
}

// take drops the items of the last write, and returns the bytes of the next. With nil, it ends the writer.
func (o *Outlet) take() []byte {
	o.mu.Lock()
	defer o.mu.Unlock()

	o.release(o.queue[:o.taken])
	o.queue, o.taken = o.queue[o.taken:], 0
	if len(o.queue) == 0 {
		o.queue, o.isWriting = nil, false
		if o.reason != "" {
			close(o.flushed)
		}
		return nil
	}

	size := len(o.queue[0].b)
	for o.taken = 1; o.taken < len(o.queue) && size+len(o.queue[o.taken].b) <= maxWrite; o.taken++ {
		size += len(o.queue[o.taken].b)
	}
	return join(o.queue[:o.taken], size)
}

// join returns the bytes of some items, which have a size together.
func join(items []item, size int) []byte {
	if len(items) == 1 {
		return items[0].b
	}

	b := make([]byte, 0, size)
	for _, i := range items {
		b = append(b, i.b...)
	}
	return b
}
