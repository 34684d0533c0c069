package proxy

import (
	"iter"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/oldproxy"
)

// The state of a retiring proxy is frozen, but a slow upload or a retry picks its instance late, when the port of one
// that has stopped may belong to another program. And its tunnels must end when their clients are locked out. So it
// learns from its successor which instances there are, and which groups have been restricted.

// followed is what a retiring proxy has been told last.
type followed struct {
	endpoints  *oldproxy.Endpoints
	restricted []string
}

// Access returns the rules by which the proxy's state admits clients, by group.
func (p *Proxy) Access() map[string]oldproxy.Access {
	s, all := p.cfg.Cluster.State(), map[string]oldproxy.Access{}
	for name, g := range s.Groups.All() {
		if g.Service != nil {
			all[name] = accessOf(s, g)
		}
	}
	return all
}

func accessOf(s *fsm.State, g *fsm.Group) oldproxy.Access {
	return oldproxy.Access{CreatedAt: g.CreatedAt, Service: g.Service, Passwords: passwordsStamp(s, g.Service)}
}

// Restricted returns the sorted groups that no longer admit all clients whom an earlier proxy's [Proxy.Access] has admitted.
func (p *Proxy) Restricted(earlier map[string]oldproxy.Access) (groups []string) {
	s := p.cfg.Cluster.State()
	for name, before := range earlier {
		g, exists := s.Groups.Get(name)
		if !exists || g.Service == nil || before.Service == nil || admitsFewer(before, accessOf(s, g)) {
			groups = append(groups, name)
		}
	}
	slices.Sort(groups)
	return groups
}

func admitsFewer(before, now oldproxy.Access) bool {
	switch {
	case !now.CreatedAt.Equal(before.CreatedAt):
		return true
	case before.Service.IsInternal():
		return false
	case now.Service.BasicAuthSecret != "" && now.Passwords != before.Passwords:
		return true
	}
	return narrowsAccess(before.Service, now.Service)
}

// Follow replaces the instances of the proxy's frozen state. The restricted groups get none, and lose their tunnels and streams.
func (p *Proxy) Follow(endpoints *oldproxy.Endpoints, restricted []string) {
	p.plans.mu.Lock()
	defer p.plans.mu.Unlock()
	p.plans.followed = &followed{endpoints, restricted}
	p.plans.replanLocked()
}

// isRestricted reports whether Follow has named a group. p.mu is held.
func (p *planner) isRestricted(group string) bool {
	return p.followed != nil && slices.Contains(p.followed.restricted, group)
}

// instancesOf returns the instances of a group, by ID. p.mu is held.
func (p *planner) instancesOf(s *fsm.State, group string) iter.Seq2[string, *fsm.Instance] {
	if p.followed == nil {
		return s.InstancesOf(group)
	}

	return func(yield func(string, *fsm.Instance) bool) {
		if p.isRestricted(group) {
			return
		}
		for _, i := range p.followed.endpoints.Groups[group] {
			if !yield(i.ID, i) {
				return
			}
		}
	}
}
