package scaling

import (
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/internal/compare"
)

// cursor remembers, for the samples that concern a group as a whole, up to
// which time they have been counted: each of them belongs to one evaluation.
// Samples of one instance need none; they are readings of a gauge, of which
// the newest counts.
type cursor map[cursorKey]time.Time

// cursorKey has the node, because times are only compared with times of the
// same clock.
type cursorKey struct{ node, group, metric string }

// collection is the samples that count in one round.
type collection struct {
	byGroup map[string][]*MetricSample
	// proxies are the nodes whose proxy has reported; lacksPublic is set if that of a living node with a public
	// listener has not, and lacksInternal if that of one with internal listeners has not.
	proxies       map[string]bool
	lacksPublic   bool
	lacksInternal bool
	// lacksNode is set if a node has not returned its samples.
	lacksNode bool
	// hasShared is set if one of the proxies has the shared listener, and hasHTTPS if one has a listener for HTTPS.
	hasShared, hasHTTPS bool
	// inFlight is the requests that the proxies say an instance has.
	inFlight map[string]float64
	// seen is the cursor for the next round. A series that gave nothing this time is
	// forgotten: what it gave before is older than what the next collection asks for.
	seen cursor
}

// newCollection sorts samples by group. It keeps a node's newest for an instance, and those for
// a whole group that no round has counted. allAnswered says that no node has failed to answer.
func newCollection(s *fsm.State, samples []MetricSample, allAnswered bool, seen cursor) *collection {
	c := &collection{
		byGroup: make(map[string][]*MetricSample, s.Groups.Len()), proxies: map[string]bool{}, inFlight: map[string]float64{}, seen: cursor{},
		lacksNode: !allAnswered,
	}
	kept := make([]*MetricSample, 0, len(samples))
	for k := range samples {
		switch m, last := &samples[k], len(kept)-1; {
		case !isFinite(m.Value):
		case m.Instance == FromProxy && m.Group == "":
			c.proxies[m.Node] = true
		case m.Instance == "":
			key := cursorKey{m.Node, m.Group, m.Metric}
			if c.seen[key] = compare.Later(compare.Later(seen[key], c.seen[key]), m.At); m.At.After(seen[key]) {
				kept = append(kept, m)
			}
		case last < 0 || !m.sameSeries(kept[last]):
			kept = append(kept, m)
		case m.At.After(kept[last].At):
			kept[last] = m
		}
	}
	for _, m := range kept {
		if m.Metric == metricInFlight && m.Value != 0 {
			c.inFlight[m.Instance] += m.Value
		}
		c.byGroup[m.Group] = append(c.byGroup[m.Group], m)
	}
	for name := range c.proxies {
		n, exists := s.Nodes.Get(name)
		c.hasShared = c.hasShared || !exists || n.Traffic != "" || n.PrivateInstances == nil // an older release has no other proxy
		c.hasHTTPS = c.hasHTTPS || (exists && (n.HTTP != "" || n.HTTPS != ""))
	}
	for name, n := range s.Nodes.All() {
		if n.State == fsm.NodeStateDown || c.proxies[name] {
			continue
		}
		c.lacksPublic = c.lacksPublic || n.Traffic != "" || n.HTTP != "" || n.HTTPS != ""
		c.lacksInternal = c.lacksInternal || n.PrivateInstances != nil // every node that reports it has these listeners
	}
	return c
}

// hasProxy reports whether a proxy that routes the group's service has reported, so that no samples mean no requests.
func (c *census) hasProxy() bool {
	service := c.group.Service
	return c.hasShared || (c.hasHTTPS && service.HTTPS != nil) || (len(c.proxies) > 0 && service.IsInternal())
}

// lacksProxy reports whether a node that may have passed requests to the group has not reported them.
func (c *census) lacksProxy() bool {
	return c.lacksPublic || (c.lacksInternal && c.group.Service.IsInternal())
}

// mean is an average in the making.
type mean struct {
	sum float64
	n   int
}

func (m *mean) add(v float64) { m.sum, m.n = m.sum+v, m.n+1 }

// value is the average; 0 of nothing.
func (m *mean) value() float64 { return m.sum / float64(max(m.n, 1)) }
