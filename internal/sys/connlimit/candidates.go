package connlimit

import (
	"container/heap"
	"container/list"
	"net"
	"net/netip"
	"time"
)

// clientBits is the IPv6 network that counts as one client, as in the proxy.
const clientBits = 64

// clientOf returns the client at an address. All addresses that are not TCP are one client.
func clientOf(addr net.Addr) netip.Prefix {
	tcp, is := addr.(*net.TCPAddr)
	if !is {
		return netip.Prefix{}
	}

	ip := tcp.AddrPort().Addr().Unmap()
	client, _ := ip.Prefix(min(ip.BitLen(), clientBits)) // the length fits the address
	return client
}

// candidates are the evictable connections, in the order of eviction. The zero value is ready.
type candidates struct {
	byClient map[netip.Prefix]*crowd
	order    crowds
}

// crowd has the evictable connections of one client, oldest first. It is never empty.
type crowd struct {
	conns list.List
	index int // in the heap
}

func (c *crowd) oldest() *Conn { return c.conns.Front().Value.(*Conn) }

// first returns the next connection to evict, or nil.
func (s *candidates) first() *Conn {
	if len(s.order) == 0 {
		return nil
	}
	return s.order[0].oldest()
}

// firstPastGrace is like first, but skips the clients whose connections are all within their grace.
func (s *candidates) firstPastGrace() *Conn {
	for _, own := range s.order {
		if c := own.oldest(); time.Since(c.since) >= grace {
			return c
		}
	}
	return nil
}

func (s *candidates) add(c *Conn) {
	c.since = time.Now()
	if own := s.byClient[c.client]; own != nil {
		c.entry = own.conns.PushBack(c)
		heap.Fix(&s.order, own.index)
		return
	}

	if s.byClient == nil {
		s.byClient = map[netip.Prefix]*crowd{}
	}
	own := &crowd{}
	c.entry = own.conns.PushBack(c)
	s.byClient[c.client] = own
	heap.Push(&s.order, own)
}

func (s *candidates) remove(c *Conn) {
	own := s.byClient[c.client]
	if own.conns.Len() == 1 {
		heap.Remove(&s.order, own.index)
		delete(s.byClient, c.client)
	} else {
		own.conns.Remove(c.entry)
		heap.Fix(&s.order, own.index)
	}
	c.entry = nil
}

// crowds is a heap with the largest crowd on top, and among equals the one with the oldest connection.
type crowds []*crowd

// Len implements [heap.Interface].
func (h crowds) Len() int { return len(h) }

// Less implements [heap.Interface].
func (h crowds) Less(i, j int) bool {
	if a, b := h[i].conns.Len(), h[j].conns.Len(); a != b {
		return a > b
	}
	return h[i].oldest().since.Before(h[j].oldest().since)
}

// Swap implements [heap.Interface].
func (h crowds) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index = i
	h[j].index = j
}

// Push implements [heap.Interface].
func (h *crowds) Push(x any) {
	c := x.(*crowd)
	c.index = len(*h)
	*h = append(*h, c)
}

// Pop implements [heap.Interface].
func (h *crowds) Pop() any {
	last := len(*h) - 1
	c := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return c
}
