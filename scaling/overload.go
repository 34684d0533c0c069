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

// MetricLimited names the samples in which a proxy reports the requests per second that a service's limits refuse at any size.
const MetricLimited = "@limited"

// observeOverload adds what a trial is judged by, whichever metrics the policies use.
func (c *census) observeOverload(s *fsm.State, o *fsm.Observation) {
	var completed, timedOut, limited float64
	hasArrivals := false
	for _, m := range c.samples {
		switch {
		case m.Instance != FromProxy:
		case m.Metric == "requests":
			hasArrivals = true
		case m.Metric == sampleCompleted:
			completed += m.Value
		case m.Metric == sampleTimedOut:
			timedOut += m.Value
		case m.Metric == MetricLimited:
			limited += m.Value
		case m.Metric == sampleDeliveryTimeouts:
			o.DeliveryTimeouts = true
		}
	}

	o.Completed, o.TimedOut = policy.Round(completed), policy.Round(timedOut)
	o.RollingOut = s.ActiveRollout(c.group.Name) != nil
	o.Limited = policy.Round(limited)
	o.Hash = c.group.Service.Hash()
	o.NoneCompleted = hasArrivals && completed == 0 && c.group.Service.CountsResponses()
}
