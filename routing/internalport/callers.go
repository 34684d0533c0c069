package internalport

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

const (
	// lookupTimeout bounds the search for a caller, after which it is admitted.
	lookupTimeout = time.Second
	// maxLookups bounds the searches that run or wait. Further callers are admitted at once.
	maxLookups = 256
	// refusalLife is how long a refusal is reported.
	refusalLife = 10 * time.Minute
	// maxRefusals bounds the pairs of a group and a service that are remembered.
	maxRefusals = 256
)

// CallersConfig is what [Callers] is made of.
type CallersConfig struct {
	State   func() *fsm.State
	Drivers []driver.Driver
	// AskNeighbors returns what [Callers.Find] returns on the other nodes of this machine. Their instances can reach
	// this node's loopback address and bridges too.
	AskNeighbors func(ctx context.Context, service string, from, to netip.AddrPort) (id string)
	Log          *slog.Logger
}

// Callers refuses the instances that an internal service does not admit, and remembers that for the node's report.
// It stops accidents, not attacks: a caller that it cannot identify is admitted.
type Callers struct {
	cfg CallersConfig
	// lookups has an element for each search.
	lookups chan struct{}

	mu sync.Mutex
	// refusals says when each missing link was last noticed.
	refusals map[missingLink]time.Time
}

// missingLink is a group that has connected to a service without a link.
type missingLink struct{ group, service string }

// NewCallers returns the check of a node.
func NewCallers(cfg CallersConfig) *Callers {
	return &Callers{cfg: cfg, lookups: make(chan struct{}, maxLookups), refusals: map[missingLink]time.Time{}}
}

// Refused returns the group of the instance that has connected to an internal service if that refuses it, or else "".
func (c *Callers) Refused(ctx context.Context, service string, from, to netip.AddrPort) (group string) {
	id := c.lookUp(ctx, func(ctx context.Context) string {
		if own := c.findOwn(ctx, service, from, to); own != "" {
			return own
		}
		return c.cfg.AskNeighbors(ctx, service, from, to)
	})
	if id == "" {
		return ""
	}

	group = c.cfg.State().RefusedGroup(service, id)
	if group == "" {
		return ""
	}

	if c.remember(missingLink{group: group, service: service}) {
		c.cfg.Log.Warn("an instance connected to an internal service without a link", "group", group, "instance", id, "service", service,
			"fix", "point the program at its own service, or run: paceline deploy "+group+" --link "+service)
	}
	return group
}

// Find returns the instance or run of this node that has connected to an internal service, or "". It may overlook one
// that the service admits.
func (c *Callers) Find(ctx context.Context, service string, from, to netip.AddrPort) (id string) {
	return c.lookUp(ctx, func(ctx context.Context) string { return c.findOwn(ctx, service, from, to) })
}

// lookUp runs a search within lookupTimeout and maxLookups.
func (c *Callers) lookUp(ctx context.Context, search func(context.Context) string) (id string) {
	select {
	case c.lookups <- struct{}{}:
		defer func() { <-c.lookups }()
	default:
		return ""
	}

	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	return search(ctx)
}

func (c *Callers) findOwn(ctx context.Context, service string, from, to netip.AddrPort) (id string) {
	s := c.cfg.State()
	isRefused := func(id string) bool { return s.RefusedGroup(service, id) != "" }

	for _, d := range c.cfg.Drivers {
		finder, canFind := d.(driver.CallerFinder)
		if !canFind {
			continue
		}
		if id := finder.FindCaller(ctx, from, to, isRefused); id != "" {
			return id
		}
	}
	return ""
}

// remember notes a refusal, and reports whether it is new.
func (c *Callers) remember(link missingLink) (isNew bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	_, isKnown := c.refusals[link]
	if !isKnown && len(c.refusals) >= maxRefusals {
		return false
	}
	c.refusals[link] = time.Now()
	return !isKnown
}

// Refusals forgets the old refusals, and returns the services of the others by group.
func (c *Callers) Refusals() map[string][]string {
	c.mu.Lock()
	defer c.mu.Unlock()

	services := map[string][]string{}
	for link, at := range c.refusals {
		if time.Since(at) >= refusalLife {
			delete(c.refusals, link)
			continue
		}

		services[link.group] = append(services[link.group], link.service)
		slices.Sort(services[link.group])
	}
	return services
}
