package peer

import (
	"errors"
	"maps"
	"net"
	"slices"
	"sync"
	"time"
)

// IsForeign reports whether a dialled node belongs to another cluster, or has another cluster key.
func IsForeign(err error) bool {
	_, foreign := errors.AsType[*ForeignError](err)
	refusal, refused := errors.AsType[*refusedError](err)
	return foreign || errors.Is(err, errOtherKey) || (refused && refusal.code == helloForeign)
}

// Visitor is what looks like a node of another cluster that connects to this port. Anybody can
// pose as one, so nothing that it says is kept.
type Visitor struct {
	// Host is the IP address that it connects from.
	Host string
	// First and Last are the times of its first and its latest connection.
	First, Last time.Time
}

// Visitors returns the nodes of other clusters that have connected lately, in no order.
func (p *Port) Visitors() []Visitor {
	p.visitors.mu.Lock()
	defer p.visitors.mu.Unlock()

	p.visitors.expire()
	return slices.Collect(maps.Values(p.visitors.byKey))
}

// visitors remembers a limited number of [Visitor] values.
type visitors struct {
	mu    sync.Mutex
	byKey map[visitorKey]Visitor
}

// visitorKey tells the nodes of one host apart by their keys, if they have any.
type visitorKey struct{ host, key string }

func visitorOf(s *Stream) visitorKey {
	host, _, _ := net.SplitHostPort(s.RemoteAddr().String())
	return visitorKey{host, string(s.proof.key)}
}

func (v *visitors) add(s *Stream) {
	key, now := visitorOf(s), time.Now()
	v.mu.Lock()
	defer v.mu.Unlock()

	v.expire()
	visitor, known := v.byKey[key]
	if !known && len(v.byKey) >= maxVisitors {
		return
	}
	if !known {
		visitor = Visitor{Host: key.host, First: now}
	}

	visitor.Last = now
	if v.byKey == nil {
		v.byKey = map[visitorKey]Visitor{}
	}
	v.byKey[key] = visitor
}

// forget drops a node that has completed a handshake: its earlier attempts only broke off.
func (v *visitors) forget(s *Stream) {
	if s.proof.key == nil {
		return // another node of its host may be the foreign one
	}

	v.mu.Lock()
	defer v.mu.Unlock()
	delete(v.byKey, visitorOf(s))
}

func (v *visitors) expire() {
	maps.DeleteFunc(v.byKey, func(_ visitorKey, visitor Visitor) bool { return time.Since(visitor.Last) > visitorMemory })
}
