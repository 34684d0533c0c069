package fsm

import (
	"reflect"
	"slices"
)

// newClaims returns the part of a service that may take requests which the group's stored service does not, or nil.
// Only that part needs a token that covers the groups which could lose them.
func (tx *Tx) newClaims(g *Group) *Service {
	stored, exists := tx.Groups.Get(g.Name)
	if !exists || stored.Service == nil {
		return g.Service
	}

	s, old := g.Service, stored.Service
	switch {
	case reflect.DeepEqual(s, old):
		return nil
	case tx.Level() < LevelSafeguards, !s.hasOnlyListenersOf(old), s.PathPrefix != old.PathPrefix:
		return s
	case len(s.Hosts) == 0 && len(old.Hosts) > 0:
		return s
	}

	added := *s
	added.Hosts = slices.DeleteFunc(slices.Clone(s.Hosts), func(host string) bool { return slices.Contains(old.Hosts, host) })
	if len(added.Hosts) == 0 {
		return nil
	}
	return &added
}

// hasOnlyListenersOf reports whether a service is on no port that another is not on. The HTTPS listeners count.
func (s *Service) hasOnlyListenersOf(o *Service) bool {
	isNew := func(l Listener) bool {
		return !slices.ContainsFunc(o.listenersOrShared(), func(have Listener) bool { return have.Port == l.Port })
	}
	return (!s.HasHTTPS() || o.HasHTTPS()) && !slices.ContainsFunc(s.listenersOrShared(), isNew)
}

// errTakesRequests is the error for a service that would take requests from a group which the token does not cover.
func (tx *Tx) errTakesRequests(g, other *Group) error {
	err := ErrNotCovered(tx.caller, "group", other.Name)
	switch {
	case tx.Level() < LevelDeployments: // errors become rows
		return err
	case tx.Level() < LevelSafeguards:
	case len(other.Service.Hosts) == 0:
		return err.WithHint("it has no hosts, so it serves every host on that listener, and group %s would take some; "+
			"have its owner name its hosts (paceline group update %s --host NAME), have an admin make this change, or use a port of your own (--listen)", g.Name, other.Name)
	case len(g.Service.Hosts) == 0:
		return err.WithHint("group %s has no hosts, so it would get requests for those of %s; name its own with --host", g.Name, other.Name)
	}
	return err.WithHint("group %s would take requests from it; choose another host or port", g.Name)
}
