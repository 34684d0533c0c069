package scaling

import "github.com/pacelinehq/paceline/fsm"

// maxCarried is for how many evaluations surplus samples may replace what the nodes measure.
const maxCarried = 2

// surplusSamples carries pushed values of cpu and memory into later evaluations. An evaluation without a pushed value
// uses the measured one, which ends a step policy's breaches. So without them, samples in quick succession would scale
// a group only if an evaluation happened to fall between them. It is not replicated.
type surplusSamples map[groupMetric]sampleSurplus

// sampleSurplus is what is left of several samples that arrived for one evaluation.
type sampleSurplus struct {
	// mean is their value, and evaluations is how many more it counts in.
	mean        float64
	evaluations int
	// desired is the size of the group that they describe.
	desired int
}

// carry adds to a round the surplus of metrics without a new sample, and returns the surplus for the next round.
func (earlier surplusSamples) carry(s *fsm.State, c *collection) surplusSamples {
	pushed := pushedForGroups(c)
	next := surplusSamples{}
	for key, left := range earlier {
		g, exists := s.Groups.Get(key.group)
		_, isSuperseded := pushed[key]
		if isSuperseded || !exists || g.Desired != left.desired {
			continue
		}

		c.byGroup[key.group] = append(c.byGroup[key.group], &MetricSample{Group: key.group, Metric: key.metric, Value: left.mean})
		left.evaluations--
		if left.evaluations > 0 {
			next[key] = left
		}
	}

	for key, values := range pushed {
		if g, exists := s.Groups.Get(key.group); exists && isShare(key.metric) && values.n > 1 { // this round has used one
			next[key] = sampleSurplus{mean: values.value(), evaluations: min(values.n-1, maxCarried), desired: g.Desired}
		}
	}
	return next
}
