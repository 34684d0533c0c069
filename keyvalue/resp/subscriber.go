package resp

import (
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidwall/redcon"
)

const (
	// maxSubscriberBacklog bounds what waits for one subscriber.
	maxSubscriberBacklog = 8 << 20
	// deliveryOverhead is what a place in a subscriber's queue costs.
	deliveryOverhead = 64
	// writeSize is about the most that is copied for one write. Larger payloads are written from where they are.
	writeSize = 16 << 10
	// maxWritten is how many deliveries are taken from the queue at once.
	maxWritten = 256
)

// message is what was published. Subscribers and relays share it, and none changes it.
type message struct {
	keyspace, channel string
	payload           []byte
	queues            atomic.Int64 // how many subscribers' queues have it
}

func (m *message) size() int {
	return len(m.keyspace) + len(m.channel) + len(m.payload) + deliveryOverhead
}

// form is how a delivery is written.
type form byte

const (
	asResponse form = iota // the payload as it is: responses to the subscriber's own commands
	asMessage
	asPatternMessage
)

// delivery is a place in a subscriber's queue.
type delivery struct {
	*message
	pattern string
	form    form
	resp3   bool
}

// appendHead appends all that comes before the payload.
func (d delivery) appendHead(b []byte) []byte {
	switch d.form {
	case asResponse:
		return b
	case asMessage:
		b = appendPush(b, d.resp3, "message", 2)
	case asPatternMessage:
		b = appendPush(b, d.resp3, "pmessage", 3)
		b = redcon.AppendBulkString(b, d.pattern)
	}
	b = redcon.AppendBulkString(b, d.channel)
	return appendHeader(b, '$', len(d.payload))
}

// appendPush begins a push with its name and so many more items.
func appendPush(b []byte, resp3 bool, name string, items int) []byte {
	header := byte('*')
	if resp3 {
		header = '>'
	}
	return redcon.AppendBulkString(appendHeader(b, header, 1+items), name)
}

// subscriber is a connection while it has subscriptions. All of its output goes through a bounded queue, so that
// neither publishers nor the check of its token ever wait for its socket.
type subscriber struct {
	broker *Broker
	conn   net.Conn
	space  *channelSpace
	names  [2]map[string]bool // by kind; only the connection's goroutine uses them
	resp3  atomic.Bool

	mu           sync.Mutex
	changed      sync.Cond
	queue        []delivery
	bytes        int
	finishing    bool // nothing more will be queued
	disconnected bool
	done         chan struct{}
}

func (b *Broker) newSubscriber(conn net.Conn, keyspace string, resp3 bool) *subscriber {
	s := &subscriber{broker: b, conn: conn, names: [2]map[string]bool{{}, {}}, done: make(chan struct{})}
	s.changed.L = &s.mu
	s.resp3.Store(resp3)
	b.attach(s, keyspace)
	go s.run()
	return s
}

// count returns the number of subscriptions.
func (s *subscriber) count() int { return len(s.names[toChannel]) + len(s.names[toPattern]) }

// push queues a delivery, and reports whether it has. As in Redis, a subscriber that is too far behind is
// disconnected, so it knows that it has missed messages.
func (s *subscriber) push(d delivery) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.disconnected {
		return false
	}
	if s.bytes+d.size() > maxSubscriberBacklog {
		s.drop()
		s.broker.metrics.disconnected.Inc()
		return false
	}

	d.resp3 = s.resp3.Load()
	s.queue = append(s.queue, d)
	s.bytes += d.size()
	s.broker.backlog.Add(deliveryOverhead)
	if d.queues.Add(1) == 1 {
		s.broker.backlog.Add(int64(d.size()))
	}
	s.changed.Signal()
	return true
}

// pop removes the first deliveries. The caller has the lock.
func (s *subscriber) pop(n int) {
	for _, d := range s.queue[:n] {
		s.bytes -= d.size()
		s.broker.backlog.Add(-deliveryOverhead)
		if d.queues.Add(-1) == 0 {
			s.broker.backlog.Add(-int64(d.size()))
		}
	}

	clear(s.queue[:n])
	s.queue = s.queue[n:]
	if len(s.queue) == 0 {
		s.queue = nil
	}
}

func (s *subscriber) waiting() (bytes int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.bytes
}

// disconnect drops the queue and ends the connection. It reports whether that had not happened yet.
func (s *subscriber) disconnect() bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.disconnected {
		return false
	}
	s.drop()
	return true
}

// drop is disconnect for a caller that has the lock.
func (s *subscriber) drop() {
	s.disconnected = true
	s.pop(len(s.queue))
	s.changed.Signal()
	_ = s.conn.SetDeadline(time.Unix(1, 0)) // closing a TLS connection could block
}

func (s *subscriber) isDisconnected() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.disconnected
}

// finish ends all subscriptions, and returns when the queue is written. A client that takes too long for that is disconnected.
func (s *subscriber) finish() {
	for k, names := range s.names {
		for name := range names {
			s.broker.unsubscribe(s, kind(k), name)
		}
	}

	s.mu.Lock()
	s.finishing = true
	s.changed.Signal()
	s.mu.Unlock()

	late := time.AfterFunc(recheck, func() { s.disconnect() })
	<-s.done
	late.Stop()
	s.broker.detach(s)
}

// run writes the queue to the connection.
func (s *subscriber) run() {
	defer close(s.done)
	for list := s.next(0); len(list) > 0; list = s.next(len(list)) {
		if s.write(list) != nil {
			s.disconnect()
		}
	}
}

// next removes the deliveries that were written, and waits for more. It returns none at the end.
func (s *subscriber) next(written int) []delivery {
	s.mu.Lock()
	defer s.mu.Unlock()

	if !s.disconnected {
		s.pop(written)
	}
	for len(s.queue) == 0 && !s.finishing && !s.disconnected {
		s.changed.Wait()
	}

	n, bytes := 0, 0
	for n < min(len(s.queue), maxWritten) && bytes < writeSize {
		bytes += s.queue[n].size()
		n++
	}
	return slices.Clone(s.queue[:n])
}

func (s *subscriber) write(list []delivery) error {
	var parts net.Buffers
	var b []byte
	for _, d := range list {
		b = d.appendHead(b)
		if len(d.payload) > writeSize {
			parts = append(parts, b, d.payload)
			b = nil
		} else {
			b = append(b, d.payload...)
		}
		if d.form != asResponse {
			b = append(b, '\r', '\n')
		}
	}

	parts = slices.DeleteFunc(append(parts, b), func(part []byte) bool { return len(part) == 0 })
	_, err := parts.WriteTo(s.conn)
	return err
}
