// Package serving distinguishes a group that has stopped serving from one that fails its traffic check by design (ADR 111).
package serving

import "github.com/pacelinehq/paceline/fsm"

// HasServed reports whether an instance could ever get traffic: it has passed its traffic check, or was healthy without
// one. It is false for a watch's control, which does not belong to its group.
func HasServed(s *fsm.State, i *fsm.Instance) bool {
	if i.IsControl() {
		return false
	}
	if !i.TrafficSince.IsZero() {
		return true
	}

	t, err := s.TemplateAt(i.Template, i.Version)
	return err == nil && t.TrafficCheckOrDefault().Type == fsm.CheckNone && !i.HealthyAt.IsZero()
}

// IsStandby reports whether a group is a member of a set in which another member serves.
func IsStandby(s *fsm.State, g *fsm.Group) bool {
	if g.Set == "" {
		return false
	}

	leads := s.SetInstances(g.Project, g.Set)
	return len(leads) > 0 && leads[0].Group != g.Name
}
