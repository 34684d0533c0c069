package policy

import (
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// The restraints of a group that tracks its load and names none. Growing has no window or
// rate by default: the state remembers what those need only for groups that name them.
var (
	defaultGrow   = restraint{}
	defaultShrink = restraint{window: 5 * time.Minute, tolerance: 0.05}
)

// DefaultSet returns the policies of a user who names only a metric and a target.
func DefaultSet(group, metric string, target float64) []fsm.Policy {
	return []fsm.Policy{{Group: group, Name: "load", Type: fsm.PolicyTarget, Metric: metric, Target: target}}
}

// loadToCarry returns the load that a target or predictive policy wants room for, with its reserve.
// totals are the recent ones, ending with the present. It may change f.Carry.
func (d *decider) loadToCarry(p *fsm.Policy, _ *fsm.Finding, totals []float64) float64 {
	load := totals[len(totals)-1] / 0.85
	if expected, ok := d.Forecast(p.Name); ok {
		load = max(load, expected)
	}
	if w, ok := d.Reading("waiting"); ok && p.Metric == "requests" {
		load += min(load, w.Total)
	}
	return load
}
