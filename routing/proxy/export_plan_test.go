package proxy

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
)

// ReplanBothWays makes the next plan from the changes, and then one from all groups. It returns what differs.
func (p *Proxy) ReplanBothWays() (differences []string) {
	p.plans.mu.Lock()
	defer p.plans.mu.Unlock()

	s := p.cfg.Cluster.State()
	p.plans.replan(s, true)
	quick := p.plans.current.Load()
	p.plans.ejected.Add(1) // another basis
	p.plans.replan(s, true)
	full := p.plans.current.Load()

	guards := func(pl *plan) (all []string) {
		for _, g := range pl.guarded {
			all = append(all, fmt.Sprint(g))
		}
		return slices.Sorted(slices.Values(all))
	}
	for part, isEqual := range map[string]bool{
		"targets":  maps.Equal(quick.targets, full.targets),
		"routes":   reflect.DeepEqual(quick.routes, full.routes),
		"guards":   slices.Equal(guards(quick), guards(full)),
		"timeouts": maps.Equal(quick.idle, full.idle) && quick.idleHTTPS == full.idleHTTPS,
	} {
		if !isEqual {
			differences = append(differences, part)
		}
	}
	return differences
}
