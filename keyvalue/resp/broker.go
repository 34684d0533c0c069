package resp

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/fsm"
)

// Limits of pub/sub at one node. Those for a keyspace keep one team from using up what the others need.
const (
	maxChannel = 1 << 10
	// maxSubscriptionBytes bounds the subscriptions to a keyspace: their names, and subscriptionOverhead for each.
	maxSubscriptionBytes = 8 << 20
	subscriptionOverhead = 128
	// maxPatternBytes bounds its distinct patterns, all of which are tried on each message.
	maxPatternBytes = 64 << 10
	// maxBacklog bounds the messages that wait for any subscriber.
	maxBacklog = 32 << 20
)

// Peers is how a broker reaches those of the other nodes.
type Peers interface {
	State() *fsm.State
	Call(ctx context.Context, node, method string, req []byte) ([]byte, error)
	Handle(method string, h func(ctx context.Context, req []byte) ([]byte, error))
}

// Broker passes published messages to the subscribers at all nodes, at most once. The servers of a node share one.
type Broker struct {
	node    string
	peers   Peers
	metrics brokerMetrics
	backlog atomic.Int64 // bytes that wait for subscribers; a message counts once

	mu     sync.RWMutex
	spaces map[string]*channelSpace // by keyspace

	// What is sent to other nodes, and received from them; see relay.go.
	process uint64 // tells this process's batches from those of the node's last one
	batches atomic.Uint64
	relayMu sync.Mutex
	relays  map[string]*relay
	origins map[string]*origin
	ctx     context.Context
	cancel  context.CancelFunc
	senders sync.WaitGroup
}

type brokerMetrics struct {
	published, delivered, dropped, disconnected prometheus.Counter
	subscriptions                               prometheus.Gauge
}

// NewBroker returns the broker of a node. It answers other nodes from now on. reg may be nil.
func NewBroker(node string, peers Peers, reg prometheus.Registerer) *Broker {
	b := &Broker{
		node: node, peers: peers, process: rand.Uint64(),
		spaces: map[string]*channelSpace{}, relays: map[string]*relay{}, origins: map[string]*origin{},
	}
	b.ctx, b.cancel = context.WithCancel(context.Background())

	m := &b.metrics
	m.published = prometheus.NewCounter(prometheus.CounterOpts{
		Name: "paceline_redis_published_total", Help: "Messages published by this node's Redis clients.",
	})
	m.delivered = prometheus.NewCounter(prometheus.CounterOpts{
		Name: "paceline_redis_delivered_total", Help: "Messages queued for this node's subscribers, once for each subscription.",
	})
	m.dropped = prometheus.NewCounter(prometheus.CounterOpts{
		Name: "paceline_redis_dropped_total", Help: "Published messages that another node has not confirmed, once for each such node.",
	})
	m.disconnected = prometheus.NewCounter(prometheus.CounterOpts{
		Name: "paceline_redis_slow_subscribers_total", Help: "Subscribers that were disconnected because they read too slowly.",
	})
	m.subscriptions = prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "paceline_redis_subscriptions", Help: "Subscriptions of this node's Redis clients to channels and patterns.",
	})
	backlog := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "paceline_redis_backlog_bytes", Help: "Bytes that wait to be sent to this node's subscribers.",
	}, func() float64 { return float64(b.backlog.Load()) })
	if reg != nil {
		reg.MustRegister(m.published, m.delivered, m.dropped, m.disconnected, m.subscriptions, backlog)
	}

	peers.Handle(callPublish, b.serveBatch)
	peers.Handle(callSubscriptions, b.serveSubscriptions)
	return b
}

// Close drops what has not been sent to other nodes. Call it when the servers have ended.
func (b *Broker) Close() {
	b.cancel()
	b.senders.Wait()
}

// kind says whether a subscription is to a channel or to a pattern.
type kind int

const (
	toChannel kind = iota
	toPattern
)

// channelSpace is the subscriptions to one keyspace at this node.
type channelSpace struct {
	keyspace string
	members  map[*subscriber]struct{} // guarded by the broker's lock

	mu           sync.Mutex
	subscribers  [2]map[string]map[*subscriber]struct{} // by kind and name
	bytes        int
	patternBytes int
}

// attach makes a subscriber a member of a keyspace's channels.
func (b *Broker) attach(s *subscriber, keyspace string) {
	b.mu.Lock()
	defer b.mu.Unlock()

	s.space = b.spaces[keyspace]
	if s.space == nil {
		s.space = &channelSpace{keyspace: keyspace, members: map[*subscriber]struct{}{}}
		s.space.subscribers = [2]map[string]map[*subscriber]struct{}{{}, {}}
		b.spaces[keyspace] = s.space
	}
	s.space.members[s] = struct{}{}
}

func (b *Broker) detach(s *subscriber) {
	b.mu.Lock()
	defer b.mu.Unlock()

	delete(s.space.members, s)
	if len(s.space.members) == 0 {
		delete(b.spaces, s.space.keyspace)
	}
}

func (b *Broker) space(keyspace string) *channelSpace {
	b.mu.RLock()
	defer b.mu.RUnlock()
	return b.spaces[keyspace]
}

// subscribe adds a subscription. confirm runs before any message can be delivered for it.
func (b *Broker) subscribe(s *subscriber, k kind, name string, confirm func()) error {
	space := s.space
	space.mu.Lock()
	defer space.mu.Unlock()

	if s.names[k][name] {
		confirm()
		return nil
	}
	isNewPattern := k == toPattern && space.subscribers[k][name] == nil
	if space.bytes+len(name)+subscriptionOverhead > maxSubscriptionBytes {
		return fmt.Errorf("this node has too many subscriptions to keyspace '%s'", space.keyspace)
	}
	if isNewPattern && space.patternBytes+len(name) > maxPatternBytes {
		return fmt.Errorf("the patterns for keyspace '%s' at this node would exceed %d bytes", space.keyspace, maxPatternBytes)
	}

	if isNewPattern {
		space.patternBytes += len(name)
	}
	if space.subscribers[k][name] == nil {
		space.subscribers[k][name] = map[*subscriber]struct{}{}
	}
	space.subscribers[k][name][s] = struct{}{}
	space.bytes += len(name) + subscriptionOverhead
	s.names[k][name] = true
	b.metrics.subscriptions.Inc()

	confirm()
	return nil
}

func (b *Broker) unsubscribe(s *subscriber, k kind, name string) {
	if !s.names[k][name] {
		return
	}
	space := s.space
	space.mu.Lock()
	defer space.mu.Unlock()

	delete(s.names[k], name)
	delete(space.subscribers[k][name], s)
	space.bytes -= len(name) + subscriptionOverhead
	b.metrics.subscriptions.Dec()

	if len(space.subscribers[k][name]) > 0 {
		return
	}
	delete(space.subscribers[k], name)
	if k == toPattern {
		space.patternBytes -= len(name)
	}
}

// deliver queues a message for this node's subscribers, and returns how many subscriptions it has reached.
func (b *Broker) deliver(m *message) (receivers int) {
	space := b.space(m.keyspace)
	if space == nil {
		return 0
	}

	space.mu.Lock()
	for s := range space.subscribers[toChannel][m.channel] {
		if s.push(delivery{message: m, form: asMessage}) {
			receivers++
		}
	}
	for pattern, subscribers := range space.subscribers[toPattern] {
		if !matches(pattern, m.channel) {
			continue
		}
		for s := range subscribers {
			if s.push(delivery{message: m, form: asPatternMessage, pattern: pattern}) {
				receivers++
			}
		}
	}
	space.mu.Unlock()

	b.metrics.delivered.Add(float64(receivers))
	b.shed()
	return receivers
}

// shed disconnects the subscribers that are furthest behind, until the backlog is within its limit.
func (b *Broker) shed() {
	for b.backlog.Load() > maxBacklog {
		slowest := b.slowest()
		if slowest == nil {
			return
		}
		if slowest.disconnect() {
			b.metrics.disconnected.Inc()
		}
	}
}

func (b *Broker) slowest() (slowest *subscriber) {
	b.mu.RLock()
	defer b.mu.RUnlock()

	most := 0
	for _, space := range b.spaces {
		for s := range space.members {
			if bytes := s.waiting(); bytes > most {
				slowest, most = s, bytes
			}
		}
	}
	return slowest
}
