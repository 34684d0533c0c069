package groupapi

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// scaleWarning describes what will or may change the size that a person has just set, and how to hold that size; "" if
// nothing can.
func scaleWarning(s *fsm.State, g *fsm.Group, now time.Time) string {
	b := s.BasisOf(g)
	policies := slices.DeleteFunc(slices.Clone(b.Policies), func(p *fsm.Policy) bool {
		return !p.On() || b.Suspension("", now) != nil || b.Suspension(p.Name, now) != nil
	})

	hold := fmt.Sprintf("to hold the size: paceline autoscaler suspend %s --for 1h --reason REASON", g.Name)
	wakes := g.Asleep() && g.Service != nil && !s.Maintenances.Has(g.Name)
	if wakes { // also while its policies are suspended
		hold = fmt.Sprintf("to hold the size: paceline group update %s --max 0", g.Name)
	}

	if name, size := overridingPolicy(g, policies, &b.Memory.Last); size != g.Desired {
		return fmt.Sprintf("policy %s will override this size, because it last asked for %d; %s", name, size, hold)
	}

	var names []string
	for _, p := range policies {
		if canResize(p, g) {
			names = append(names, p.Name)
		}
	}

	switch {
	case len(names) == 1:
		return fmt.Sprintf("policy %s may override this size; %s", names[0], hold)
	case len(names) > 1:
		return fmt.Sprintf("policies %s may override this size; %s", strings.Join(names, ", "), hold)
	case wakes:
		return "the next request will wake the group; " + hold
	}
	return ""
}

// overridingPolicy returns the size that the last evaluation calls for, and the policy that sets it. Step policies are
// left out: their proposals are relative to the earlier size.
func overridingPolicy(g *fsm.Group, policies []*fsm.Policy, last *fsm.Evaluation) (name string, size int) {
	size = g.Desired
	for _, p := range policies {
		if f := last.Finding(p.Name); p.TracksLoad() && f.Proposes() && (name == "" || f.Size > size) {
			name, size = p.Name, f.Size
		}
	}

	active := slices.DeleteFunc(slices.Clone(policies), func(p *fsm.Policy) bool {
		return p.Schedule == nil || last.Finding(p.Name).Verdict != fsm.VerdictActive
	})
	for _, p := range active {
		if size < p.Schedule.Floor {
			name, size = p.Name, p.Schedule.Floor
		}
	}
	for _, p := range active {
		if ceiling := p.Schedule.Ceiling; ceiling != nil && size > *ceiling {
			name, size = p.Name, *ceiling
		}
	}
	return name, min(max(size, g.MinSize), g.MaxSize)
}

// canResize reports whether a policy could ever move a group from its present size.
func canResize(p *fsm.Policy, g *fsm.Group) bool {
	canGrow, canShrink := g.Desired < g.MaxSize, g.Desired > g.MinSize
	switch s := p.Schedule; {
	case s != nil:
		return (canGrow && s.Floor > g.Desired) || (canShrink && s.Ceiling != nil && *s.Ceiling < g.Desired)
	case p.IsStep() && p.Fallback == nil:
		return (canGrow && p.Direction == fsm.Up) || (canShrink && p.Direction == fsm.Down)
	}
	return canGrow || canShrink
}
