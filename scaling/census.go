package scaling

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/internal/compare"
)

// The built-in metrics; see [fsm.BuiltinMetrics].
const (
	metricCPU          = "cpu"
	metricMemory       = "memory"
	metricRequests     = "requests"
	metricWaiting      = "waiting"
	metricInFlight     = "inflight"
	metricResponseTime = "responseTime"
)

// isShare reports whether a metric is a percentage of what an instance has.
func isShare(metric string) bool { return metric == metricCPU || metric == metricMemory }

// isProxied reports whether each node's proxy sees a part of a metric.
func isProxied(metric string) bool {
	return metric == metricRequests || metric == metricWaiting || metric == metricInFlight || metric == metricResponseTime
}

// census is the living instances of one group in a round. It turns their samples into readings.
type census struct {
	*inputs
	group    *fsm.Group
	last     *fsm.Observation
	samples  []*MetricSample
	policies []*fsm.Policy
	// members are in the order of their ids.
	members []member
	// serving counts the healthy ones, protected those of them that are, and weights adds up their weights.
	serving, protected int
	weights            float64
	// hotOwner is the instance that owns the busiest shard, if that is known.
	hotOwner string
	// split is set while a rollout runs instances beside the group's, which get a share of the traffic or none.
	split fsm.TrafficSplit
	// hasControl is set while a watch runs an old instance beside the group's.
	hasControl bool
	// hasUnmeasured is set while an instance is on a down node. It may carry load that nobody reports.
	hasUnmeasured bool
	// startups are those of the group's template version, oldest first.
	startups []time.Duration
}

type member struct {
	id     string
	serves bool
	weight float64
	pool   fsm.Pool
	// age is the time since it first was healthy.
	age time.Duration
	// isStarting is set until it is first healthy, and startingFor is the time since its launch.
	isStarting  bool
	startingFor time.Duration
	// isAvoided is set while it gets no new sessions or shards for being slow, and while it gets few afterwards.
	isAvoided bool
	// parts are its samples of the metric that is being read, and newest is the last of them.
	parts  mean
	newest *MetricSample
}

// take begins the census of a group. It reuses the memory of the one before.
func (c *census) take(s *fsm.State, g *fsm.Group, b *fsm.Basis) {
	*c = census{inputs: c.inputs, group: g, samples: c.byGroup[g.Name], members: c.members[:0], startups: c.startups[:0]}
	c.last, c.policies, c.split = &b.Memory.Last.Observation, b.Policies, s.TrafficSplit(g.Name)
	for id, i := range s.InstancesOf(g.Name) {
		if !i.HealthyAt.IsZero() && i.Template == g.Template && i.Version == g.Version {
			c.startups = append(c.startups, i.HealthyAt.Sub(i.LaunchedAt))
		}
		if i.State.Terminal() {
			continue
		}
		c.hasControl = c.hasControl || (i.IsControl() && i.Serves())
		c.hasUnmeasured = c.hasUnmeasured || s.IsOnDownNode(i)
		m := member{id: id, serves: i.Serves(), weight: max(1, c.nodeWeights[i.Node]), pool: c.split.PoolOf(i), age: c.now.Sub(compare.Later(i.HealthyAt, i.Since))}
		m.isStarting, m.startingFor = i.State.Active() && i.HealthyAt.IsZero() && !m.serves, c.now.Sub(i.LaunchedAt)
		m.isAvoided = i.IsAvoided(c.now.Add(-fsm.TryFor))
		if c.members = append(c.members, m); m.serves {
			c.serving, c.weights = c.serving+1, c.weights+m.weight
			if i.Protection.InForce(c.now) {
				c.protected++
			}
		}
	}
}

// carrying is the number of instances that the load counts against. The pools of a split cannot
// relieve each other, so together they carry no more than the group's size does.
func (c *census) carrying() int {
	if c.split.IsZero() && c.hasControl { // it is about to stop
		return max(c.serving-1, 1)
	}
	if c.split.IsZero() {
		return c.serving
	}
	return min(c.serving, max(c.group.Desired, 1))
}

// startup returns the median of the version's last starts, or else the last one known.
func (c *census) startup() fsm.Duration {
	recent := c.startups[max(0, len(c.startups)-startupsCounted):]
	if len(recent) == 0 {
		return cmp.Or(c.last.Startup, fsm.Duration(defaultStartup))
	}
	slices.Sort(recent)
	return fsm.Duration(min(max(recent[len(recent)/2].Round(time.Millisecond), time.Millisecond), maxStartup))
}

// starting counts the instances that should soon be healthy. One that takes much longer than usual may never be.
func (c *census) starting(usual time.Duration) (n int) {
	for k := range c.members {
		if m := &c.members[k]; m.isStarting && m.startingFor < 2*usual+startupMargin {
			n++
		}
	}
	return n
}

// measure returns the reading of a measured or pushed metric, if there is one. A value that
// was pushed for the group goes before all others: the user has said what to scale on.
func (c *census) measure(metric string) (fsm.Reading, bool) {
	pushed, atProxies := c.distribute(metric)
	instances := float64(max(c.serving, 1))
	if pushed.n > 0 {
		key := groupMetric{c.group.Name, metric}
		r := fsm.Reading{Value: pushed.value(), Total: pushed.value(), Shared: true, Repeated: c.repeatedShared[key], Every: c.shared.every(key, c.interval)}
		if isShare(metric) {
			r.Total *= max(c.weights, 1)
		} else if isProxied(metric) {
			r.Total *= instances
		}
		return r, true
	}
	r, found := c.ofInstances(metric)
	if !found {
		if absence, isExplained := c.missing(metric); isExplained {
			return absence, true
		}
	}

	r.Repeated = c.repeated[groupMetric{c.group.Name, metric}]
	switch {
	case isShare(metric):
		r.Total = c.totalLoad(metric, r.Value)
	case !isProxied(metric):
	case metric == metricResponseTime:
		r.Total, r.Partial = r.Value*instances, c.lacksProxy()
	case c.group.Service == nil: // instances push it
	case metric == metricInFlight:
		if c.serving == 0 && r.Total == 0 { // no instance has a share of the waiting requests
			_, r.Total = c.distribute(metricWaiting)
			r.Value = r.Total
		}
		r.Partial, found = c.lacksProxy(), found || c.hasProxy()
	default:
		r.Total += atProxies
		r.Value, r.Partial, found = r.Total/instances, c.lacksProxy(), found || c.hasProxy()
	}
	r.Partial = r.Partial || c.hasUnmeasured

	if size := c.carrying(); c.serving > size { // canaries and an idle side must not lower the mean
		if isShare(metric) {
			r.Value = r.Total / c.weights * instances / float64(size)
		} else if isProxied(metric) && metric != metricResponseTime {
			r.Value = r.Total / float64(size)
		} else if !isProxied(metric) && r.Total >= 0 && !c.fallsWithLoad(metric) {
			r.Total = c.totalLoad(metric, r.Value)
			r.Value = r.Total / float64(size)
		}
	}
	return r, found
}

// fallsWithLoad reports whether a step policy takes a high value of a metric for little load, as with free workers.
func (c *census) fallsWithLoad(metric string) bool {
	return slices.ContainsFunc(c.policies, func(p *fsm.Policy) bool {
		return p.Metric == metric && p.IsStep() && p.Operator.Holds(math.Inf(1), p.Threshold) == (p.Direction == fsm.Down)
	})
}

// distribute hands the members their samples of a metric. It returns the others: those
// that were pushed for the group, and the sum of the proxies' parts.
func (c *census) distribute(metric string) (pushed mean, atProxies float64) {
	for k := range c.members {
		c.members[k].parts, c.members[k].newest = mean{}, nil
	}
	for _, s := range c.samples {
		switch {
		case s.Metric != metric:
		case s.Instance == "":
			pushed.add(s.Value)
		case s.Instance == FromProxy:
			atProxies += s.Value
		case metric == metricRequests && c.group.Service != nil && c.proxies[s.Node]: // answers, which were counted as arrivals
		default:
			if k, ok := slices.BinarySearchFunc(c.members, s.Instance, func(m member, id string) int { return strings.Compare(m.id, id) }); ok {
				m := &c.members[k]
				if m.parts.add(s.Value); m.newest == nil || s.At.After(m.newest.At) {
					m.newest = s
				}
			}
		}
	}
	return pushed, atProxies
}

// ofInstances returns the sum of all members, and the mean of the healthy ones that have warmed
// up, or of all healthy ones if none has. It reports whether a healthy one has a sample.
func (c *census) ofInstances(metric string) (r fsm.Reading, found bool) {
	var healthy, warm, others mean
	for k := range c.members {
		m := &c.members[k]
		if m.newest == nil {
			r.Partial = r.Partial || c.owesSample(m)
			continue
		}
		v := m.newest.Value
		if metric == metricResponseTime {
			v = m.parts.value()
		} else if isProxied(metric) && c.group.Service != nil {
			v = m.parts.sum
		}
		if r.Total += v; m.serves {
			if healthy.add(v); m.age >= warmUp {
				warm.add(v)
			}
			if c.hotOwner != "" && m.id != c.hotOwner {
				others.add(v)
			}
		}
	}
	if r.Value = healthy.value(); warm.n > 0 {
		r.Value = warm.value()
	}
	r.Others = others.value()
	if metric == metricMemory && slices.ContainsFunc(c.policies, func(p *fsm.Policy) bool { return p.Metric == metric }) {
		r.Newest = c.ofNewest()
	}
	return r, healthy.n > 0
}

// ofNewest returns the sample of the member that became healthy last; 0 if it has none.
func (c *census) ofNewest() float64 {
	var youngest *member
	for k := range c.members {
		if m := &c.members[k]; m.serves && (youngest == nil || m.age < youngest.age) {
			youngest = m
		}
	}

	if youngest == nil || youngest.newest == nil {
		return 0
	}
	return youngest.newest.Value
}

// owesSample reports whether a member has been healthy for long enough to have been measured.
func (c *census) owesSample(m *member) bool { return m.serves && m.age >= 2*c.interval }

// totalLoad adds up a metric of the healthy members; cpu and memory times each one's weight, as its
// capacity is. One that warms up counts with at most the usual value, and a silent one with that.
func (c *census) totalLoad(metric string, usual float64) (total float64) {
	anyWarm := slices.ContainsFunc(c.members, func(m member) bool { return m.serves && m.newest != nil && m.age >= warmUp })
	var pools [fsm.NumPools]struct{ total, weights float64 }
	var warming float64 // what is not counted of those that warm up
	var weights float64
	for k := range c.members {
		m, value, weight := &c.members[k], 0.0, 1.0
		if isShare(metric) {
			weight = m.weight
		}
		switch {
		case !m.serves:
			continue
		case m.newest == nil && c.owesSample(m):
			value = usual
		case m.newest == nil:
		case m.age < warmUp && anyWarm:
			value = min(m.newest.Value, usual)
			warming += weight * (m.newest.Value - value)
		default:
			value = m.newest.Value
		}
		total, weights = total+weight*value, weights+weight
		pools[m.pool].total += weight * value
		pools[m.pool].weights += weight
	}
	size := max(c.group.Desired, c.protected)
	if c.serving <= size {
		return total
	}
	// The instances of a surge may share the load, or bring their own, as they do with memory.
	// The truth lies between the two, and within those bounds the total stays what it was.
	// The busiest pool gives the lower bound, since an idle one hides a rise. A version on trial has no say.
	var least float64
	for id, p := range pools {
		if p.weights > 0 && (fsm.Pool(id) != fsm.PoolCanary || c.split.Main() == fsm.PoolCanary) {
			least = max(least, p.total*(weights/p.weights)*float64(size)/float64(c.serving))
		}
	}
	if !c.split.IsZero() { // the warm instances may be the idle ones
		total += warming
	}
	before, _ := c.last.Reading(metric)
	return min(max(before.Total, least), total)
}
