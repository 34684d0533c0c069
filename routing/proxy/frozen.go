package proxy

import (
	"iter"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// The state of a retiring proxy is frozen, but a slow upload or a retry picks its instance late, when the port of one
// that has stopped may belong to another program. So the proxy learns the present instances from its successor.

// Endpoints is the part of a state that a retiring proxy follows. Proxies of different versions exchange it.
type Endpoints struct {
	Groups map[string]GroupEndpoints `json:"groups"`
}

// GroupEndpoints is a service with the instances that are routed to.
type GroupEndpoints struct {
	// CreatedAt tells a group from an earlier one of its name.
	CreatedAt time.Time       `json:"createdAt"`
	Service   *fsm.Service    `json:"service"`
	Instances []*fsm.Instance `json:"instances"`
}

// EndpointsOf returns those of a state.
func EndpointsOf(s *fsm.State) *Endpoints {
	all := &Endpoints{Groups: map[string]GroupEndpoints{}}
	for name, g := range s.Groups.All() {
		if g.Service == nil {
			continue
		}

		one := GroupEndpoints{CreatedAt: g.CreatedAt, Service: g.Service}
		for _, i := range s.InstancesOf(name) {
			if _, isRouted := i.Endpoint(); isRouted {
				one.Instances = append(one.Instances, i)
			}
		}
		all.Groups[name] = one
	}
	return all
}

// Follow replaces the instances of the proxy's frozen state. A service that has since been closed to some of its
// clients gets none, and loses its tunnels and streams: the proxy does not know the new rules.
func (p *Proxy) Follow(e *Endpoints) {
	p.plans.mu.Lock()
	defer p.plans.mu.Unlock()
	p.plans.followed = e
	p.plans.replanLocked()
}

// isRestricted reports whether the followed endpoints give fewer clients access to a group than the state does. p.mu is held.
func (p *planner) isRestricted(g *fsm.Group) bool {
	if p.followed == nil {
		return false
	}
	now, exists := p.followed.Groups[g.Name]
	return !exists || !now.CreatedAt.Equal(g.CreatedAt) || (now.Service.IsInternal() && !g.Service.IsInternal())
}

// instancesOf returns the instances of a group, by ID. p.mu is held.
func (p *planner) instancesOf(s *fsm.State, group string) iter.Seq2[string, *fsm.Instance] {
	if p.followed == nil {
		return s.InstancesOf(group)
	}

	return func(yield func(string, *fsm.Instance) bool) {
		if g, exists := s.Groups.Get(group); !exists || p.isRestricted(g) {
			return
		}
		for _, i := range p.followed.Groups[group].Instances {
			if !yield(i.ID, i) {
				return
			}
		}
	}
}
