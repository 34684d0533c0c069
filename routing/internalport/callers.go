package internalport

import (
	"context"
	"log/slog"
	"maps"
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
	// refusalLife is how long a refusal is reported, and refusalLogEvery the time between two log lines about it.
	refusalLife     = 10 * time.Minute
	refusalLogEvery = time.Minute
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

	mu       sync.Mutex
	refusals map[missingLink]refusal
}

// missingLink is a group that has connected to a service without a link.
type missingLink struct{ group, service string }

// refusal says when a missing link was last noticed, and last logged.
type refusal struct{ at, loggedAt time.Time }

// NewCallers returns the check of a node.
func NewCallers(cfg CallersConfig) *Callers {
	return &Callers{cfg: cfg, refusals: map[missingLink]refusal{}}
}

// Refused returns the group of the instance that has connected to an internal service if that refuses it, or else "".
func (c *Callers) Refused(ctx context.Context, service string, from, to netip.AddrPort) (group string) {
	if c.cfg.State().Level() < fsm.LevelDefaults {
		return ""
	}

	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	id := c.Find(ctx, service, from, to)
	if id == "" {
		id = c.cfg.AskNeighbors(ctx, service, from, to)
	}
	if id == "" {
		return ""
	}

	group = c.cfg.State().RefusedGroup(service, id)
	if group != "" && c.remember(missingLink{group: group, service: service}) {
		c.cfg.Log.Warn("refused a connection to an internal service", "group", group, "instance", id, "service", service,
			"fix", "point the program at its own service, or run: paceline deploy "+group+" --link "+service)
	}
	return group
}

// Find returns the instance or run of this node that has connected to an internal service, or "". It may overlook one
// that the service admits.
func (c *Callers) Find(ctx context.Context, service string, from, to netip.AddrPort) (id string) {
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

// remember notes a refusal, and reports whether to log it.
func (c *Callers) remember(link missingLink) (shouldLog bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.forgetExpired()

	r, isKnown := c.refusals[link]
	if !isKnown && len(c.refusals) >= maxRefusals {
		return false
	}

	r.at = time.Now()
	shouldLog = !isKnown || r.at.Sub(r.loggedAt) >= refusalLogEvery
	if shouldLog {
		r.loggedAt = r.at
	}
	c.refusals[link] = r
	return shouldLog
}

// Refusals returns, by group, the sorted services that have lately refused it.
func (c *Callers) Refusals() map[string][]string {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.forgetExpired()

	services := map[string][]string{}
	for link := range c.refusals {
		services[link.group] = append(services[link.group], link.service)
		slices.Sort(services[link.group])
	}
	return services
}

// forgetExpired drops the old refusals. c.mu is held.
func (c *Callers) forgetExpired() {
	maps.DeleteFunc(c.refusals, func(_ missingLink, r refusal) bool { return time.Since(r.at) >= refusalLife })
}
