package proxy

import (
	"cmp"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/internal/sys/openfiles"
	"github.com/pacelinehq/paceline/routing/internal/budget"
)

// capacityOf divides a limit of open files, and returns the budget's limit and how many idle connections to instances are kept.
func capacityOf(openFiles uint64, memoryBytes int64) (limit budget.Cost, idle int64) {
	files, _ := openfiles.Divide(openFiles)
	idle = files / 8
	return budget.Cost{Files: files - idle, Bytes: cmp.Or(memoryBytes, defaultMemory)}, idle
}

// idleCount bounds the idle connections to all instances. One that is in use is part of its request's cost.
type idleCount struct {
	n    atomic.Int64
	most int64
}

// add counts one more, or reports false if there are enough.
func (c *idleCount) add() bool {
	if c.n.Add(1) > c.most {
		c.n.Add(-1)
		return false
	}
	return true
}

func (c *idleCount) remove(n int) { c.n.Add(-int64(n)) }

// Overload describes a proxy that has shed traffic within the last 30 seconds, for lack of descriptors or memory.
type Overload struct {
	// Age is how long that has gone on.
	Age time.Duration
	// IsRefusing is false if only idle connections were closed.
	IsRefusing bool
	// IsMemory is false if descriptors are scarcer than memory.
	IsMemory bool
	// Group has the most; it is empty for connections that have sent no request.
	Group string
	// Client is valid if one address, or one IPv6 network of 64 bits, has the larger part of that.
	Client netip.Addr
}

// Overload reports whether the proxy is shedding traffic, and why.
func (p *Proxy) Overload() (Overload, bool) {
	s, isShort := p.budget.Shortage()
	if !isShort {
		return Overload{}, false
	}
	return Overload{Age: p.clock.Now() - s.Since, IsRefusing: s.IsRefusing, IsMemory: s.IsMemory, Group: s.Top.Service, Client: s.Top.Client}, true
}

// logOverload logs when the proxy begins and ceases to refuse traffic. Only the janitor calls it.
func (p *Proxy) logOverload() {
	o, _ := p.Overload()
	switch {
	case o.IsRefusing && !p.wasRefusing:
		used, limit := p.budget.Used(), p.budget.Limit()
		p.log.Warn("traffic has used up its budget; refusing those who have the most", "group", o.Group, "client", o.Client,
			"files", used.Files, "filesLimit", limit.Files, "bytes", used.Bytes, "bytesLimit", limit.Bytes)
	case !o.IsRefusing && p.wasRefusing:
		p.log.Info("traffic is within its budget again")
	}
	p.wasRefusing = o.IsRefusing
}
