package scaling

import "github.com/pacelinehq/paceline/fsm"

// What the proxies report of each instance of a group with sticky sessions or a hash.
const (
	sampleSessionRequests    = "@sessionRequests"
	sampleSessionConcurrency = "@sessionConcurrency"
)

func isSessionLoad(metric string) bool {
	return metric == sampleSessionRequests || metric == sampleSessionConcurrency
}

const (
	// idleShare is the share of the busiest instance's load up to which an instance is idle.
	idleShare = 0.1
	// minBusyRequests is how many requests the busiest instance needs, so that another one is not idle by chance.
	minBusyRequests = 10
)

func (c *census) isSticky() bool {
	return c.group.Service != nil && c.group.Service.Stickiness.Strategy == fsm.StickyTable
}

// countIdle counts the healthy instances that sticky sessions or a hash leave without load. An instance must have both few
// requests and few in flight, because requests differ in cost. If in doubt, none is idle: a group that is too small does
// more harm than one that is too large.
func (c *census) countIdle(o *fsm.Observation) (idle int) {
	isSplit := !c.split.IsZero() || c.hasControl // new sessions may not get to an idle instance
	if (!o.Sticky && o.Hash == "") || isSplit || c.lacksProxy() {
		return 0
	}

	hasFew, most := c.farBelowBusiest(sampleSessionRequests)
	holdsFew, _ := c.farBelowBusiest(sampleSessionConcurrency)
	if most < minBusyRequests {
		return 0
	}

	for k, m := range c.members {
		if m.serves && !m.isAvoided && hasFew[k] && holdsFew[k] {
			idle++
		}
	}
	return idle
}

// farBelowBusiest reports for each member whether its sum of the proxies' samples is far below the largest, and returns
// that. It is false for a member that a proxy has left out, because that proxy cannot use it.
func (c *census) farBelowBusiest(metric string) (isBelow []bool, most float64) {
	c.distribute(metric)
	proxies := 0
	for _, m := range c.members {
		most = max(most, m.parts.sum)
		proxies = max(proxies, m.parts.n)
	}

	for _, m := range c.members {
		isBelow = append(isBelow, m.parts.n == proxies && m.parts.sum <= idleShare*most)
	}
	return isBelow, most
}
