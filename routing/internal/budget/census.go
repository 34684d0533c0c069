package budget

import (
	"cmp"
	"math"
	"net/netip"
	"slices"
	"time"
)

const (
	// idleAfter is how long a connection must have been idle to go first. A busier one would lose its next request.
	idleAfter = time.Second
	// lifePerClaim makes a census last some twenty times as long as it takes.
	lifePerClaim = 20 * time.Microsecond
	// unroutedShare is what connections without a service may hold before they displace each other, and not established work.
	unroutedShare = 1.0 / 8
	// aboutEqual is the part of the largest share from which a share counts as just as large.
	aboutEqual = 0.75
)

// entry is a claim as a census has seen it.
type entry struct {
	claim  *Claim
	serial uint64
	owner  Owner
	share  float64
	isIdle bool
	since  time.Duration // when it became idle, or else when it was opened

	// clientLevel and serviceLevel are what its client and its service have once those of their claims are gone that go before it.
	clientLevel, serviceLevel float64
	place                     int // in the order of the last sort
}

func (e *entry) level() float64 { return max(e.clientLevel, e.serviceLevel) }

// census says who has how much, in shares of the scarcer resource, and in which order claims are shed.
type census struct {
	expires  time.Duration
	isMemory bool
	idle     []*entry // those that are closed above the threshold, the longest idle first
	order    []*entry // those that are cut off at the limit
	next     int      // in order
	highest  entry    // of all claims, links too

	services  map[string]float64
	clients   map[netip.Addr]float64
	topClient map[string]float64 // the largest share of any client of a service
}

// takeCensus looks at all claims.
func (b *Budget) takeCensus() *census {
	used := b.Used()
	c := &census{
		isMemory: used.shareOf(b.limit, true) > used.shareOf(b.limit, false),
		services: map[string]float64{}, clients: map[netip.Addr]float64{}, topClient: map[string]float64{},
	}

	var entries []*entry
	for k := range b.shards {
		s := &b.shards[k]
		s.mu.Lock()
		for claim := s.first; claim != nil; claim = claim.next {
			if e := claim.describe(b.limit, c.isMemory); e != nil {
				entries = append(entries, e)
			}
		}
		s.mu.Unlock()
	}

	c.rank(entries)
	c.queue(entries, b.now(), b.links.fits(Cost{1, 1}, b.linkReserve))
	c.expires = b.now() + time.Duration(len(entries))*lifePerClaim
	return c
}

// describe returns nil for a claim that holds nothing.
func (c *Claim) describe(limit Cost, isMemory bool) *entry {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.held == (Cost{}) {
		return nil
	}

	e := &entry{claim: c, serial: c.serial, owner: c.owner, share: c.held.shareOf(limit, isMemory)}
	e.since, e.isIdle = c.holder.IdleSince()
	if !e.isIdle {
		e.since = c.opened
	}
	return e
}

// rank sorts claims so that shedding from the end always takes from the service or the client that has the most left. A service
// loses its idle connections, and then the newest work of its largest client. Connections without a service
// go oldest first, and those of addresses that hold other work before those of newcomers.
func (c *census) rank(entries []*entry) {
	sortBy(entries, func(e *entry) float64 {
		if e.owner.Service == "" {
			return float64(math.MaxInt64 - max(e.since, 0))
		}
		return float64(e.since)
	})
	for _, e := range entries {
		if client := e.owner.Client; client.IsValid() {
			c.clients[client] += e.share
			e.clientLevel = c.clients[client]
		}
	}

	sortBy(entries, func(e *entry) float64 {
		if e.isIdle && e.owner.Service != "" {
			return math.Inf(1)
		}
		return e.clientLevel
	})
	for _, e := range entries {
		if e.owner.IsShared {
			continue
		}
		service := e.owner.Service
		c.services[service] += e.share
		c.topClient[service] = max(c.topClient[service], e.clientLevel)
		e.serviceLevel = c.services[service]
	}

	sortBy(entries, (*entry).level)
}

// queue makes the lists of what is shed from ranked claims.
func (c *census) queue(entries []*entry, now time.Duration, areLinksWithinReserve bool) {
	var unrouted []*entry
	for _, e := range slices.Backward(entries) {
		if e.owner.IsLink && areLinksWithinReserve {
			continue
		}
		if c.highest.claim == nil {
			c.highest = *e
		}
		if e.isIdle && now-e.since >= idleAfter {
			c.idle = append(c.idle, e)
		}

		switch {
		case e.owner.IsLink || e.owner.IsShared:
		case e.owner.Service == "" && e.serviceLevel+e.share > unroutedShare: // one more would exceed it
			unrouted = append(unrouted, e)
		default:
			c.order = append(c.order, e)
		}
	}

	c.order = append(unrouted, c.order...)
	sortBy(c.idle, func(e *entry) float64 { return float64(e.since) })
}

// sortBy is a stable sort, and faster than that of package slices.
func sortBy(entries []*entry, key func(*entry) float64) {
	for k, e := range entries {
		e.place = k
	}
	slices.SortFunc(entries, func(a, b *entry) int { return cmp.Or(cmp.Compare(key(a), key(b)), a.place-b.place) })
}

// hasTheMost reports whether an owner, with one more share, would have about as much as the highest of all.
func (c *census) hasTheMost(o Owner, share float64) bool {
	return c.rivals(o, share, &c.highest)
}

// wouldBeNext reports whether an owner, with one more share, would have about as much as whoever is cut off for it.
func (c *census) wouldBeNext(o Owner, share float64) bool {
	if c.next == len(c.order) {
		return false
	}
	victim := c.order[c.next]
	return victim.owner.Service != "" && c.rivals(o, share, victim)
}

func (c *census) rivals(o Owner, share float64, other *entry) bool {
	most := aboutEqual * other.level()
	client := c.clients[o.Client] + share
	switch {
	case o.Client.IsValid() && client > most:
		return true
	case o.Service == "": // everybody begins there, so only its oldest connections yield
		return false
	case c.services[o.Service]+share <= most:
		return false
	}
	return 2*client >= c.topClient[o.Service]
}

// count adds to what an owner has.
func (c *census) count(o Owner, share float64) {
	c.services[o.Service] += share
	if o.Client.IsValid() {
		c.clients[o.Client] += share
	}
}

// top returns who has the most. It names a client only if that is the larger part of it.
func (c *census) top() Owner {
	top := c.highest.owner
	if 2*c.clients[top.Client] <= c.highest.level() {
		top.Client = netip.Addr{}
	}
	return top
}
