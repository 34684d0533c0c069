package scaling

import (
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// What the proxies report of a group besides its metrics; see [fsm.Observation].
const (
	sampleCompleted        = "proxy.completed"
	sampleTimedOut         = "proxy.timedOut"
	sampleDeliveryTimeouts = "@deliveryTimeouts"
)

// observeOverload adds what a trial is judged by, whichever metrics the policies use.
func (c *census) observeOverload(s *fsm.State, o *fsm.Observation) {
	var completed, timedOut float64
	for _, m := range c.samples {
		switch {
		case m.Instance != FromProxy:
		case m.Metric == sampleCompleted:
			completed += m.Value
		case m.Metric == sampleTimedOut:
			timedOut += m.Value
		case m.Metric == sampleDeliveryTimeouts:
			o.DeliveryTimeouts = true
		}
	}

	o.Completed, o.TimedOut = policy.Round(completed), policy.Round(timedOut)
	o.RollingOut = s.ActiveRollout(c.group.Name) != nil
}
