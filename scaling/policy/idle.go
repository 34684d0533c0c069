package policy

import "github.com/pacelinehq/paceline/fsm"

// idleShare is the share of its CPU target that an instance may use for timers and health checks, and still be idle.
const idleShare = 0.03

// isIdle reports whether the cpu of a group that may scale to zero is only that of idle processes. That takes
// complete readings without any request, so a group that no request could wake is never idle.
func (d *decider) isIdle(p *fsm.Policy, totals []float64) bool {
	if p.Metric != "cpu" || d.basis.MinSize > 0 || d.basis.Legacy {
		return false
	}

	requests, ok := d.Reading("requests")
	open, _ := d.Reading("inflight")
	if !ok || requests.Partial || requests.Total > 0 || open.Total > 0 || waitingAt(&d.Observation) > 0 {
		return false
	}

	r := recentOf(totals)
	var sum float64
	for _, total := range r {
		sum += total
	}
	return sum/float64(len(r)) < idleShare*d.capacity(p)*float64(max(d.Serving, 1))
}
