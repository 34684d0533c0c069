package remote

import (
	"context"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/elapsed"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
	"github.com/pacelinehq/paceline/routing/history"
	"github.com/pacelinehq/paceline/routing/proxy"
)

const (
	// trafficTimeout bounds a round of calls about traffic.
	trafficTimeout = time.Second
	// trafficShared is how long the responses of one round are reused.
	trafficShared = time.Second
	// trafficSettled is how long after its end a step is first reported. All nodes have recorded it by then.
	trafficSettled = time.Second
)

// ClockCluster is a [Cluster] that knows the cluster time.
type ClockCluster interface {
	Cluster
	Now() time.Time
}

// TrafficCounter reports the requests that a proxy has counted, those that wait, and the instances that it has ejected.
type TrafficCounter interface {
	Counts(visit func(group, instance string, c proxy.Count))
	Ejections(visit func(group, instance, why string, age time.Duration))
	Demand(window time.Duration, visit func(group string, arriving, waiting float64)) bool
	Pending(visit func(group string, requests int))
	TakeTimes(visit func(group, instance string, t elapsed.Times))
}

// TurnCounter reports the stages of a node's turns since its last call.
type TurnCounter interface {
	TakePhases(visit func(group, kind, phase string, successes elapsed.Times, failures uint64))
}

// Traffic records the traffic of this node, and adds up that of all nodes.
type Traffic struct {
	node    string
	cluster ClockCluster
	proxy   TrafficCounter
	own     history.History
	turns   TurnCounter
	past    diagnosis.Past
	recent  atomic.Pointer[recentWork]

	mu    sync.Mutex // held while the nodes are asked, so that others wait for the same answers
	asked time.Time
	after int64 // the steps after this one were asked for
	nodes map[string][]history.Step
}

// NewTraffic returns the client of a node. The counter is nil on a node without a proxy, and turns on one without a store.
func NewTraffic(node string, c ClockCluster, counter TrafficCounter, turns TurnCounter) *Traffic {
	t := &Traffic{node: node, cluster: c, proxy: counter, turns: turns, past: diagnosis.Past{}}
	t.recent.Store(&recentWork{})
	return t
}

// Serve responds with what this node has recorded.
func (t *Traffic) Serve() {
	callTrafficDetails.Serve(t.cluster, t.serveTrafficDetails)
	callTraffic.Serve(t.cluster, func(_ context.Context, after int64) ([]history.Step, error) {
		return t.own.Since(after), nil
	})
}

// Record adds a step to the node's history at the end of each step's time, until ctx ends.
func (t *Traffic) Record(ctx context.Context) {
	var counts func(func(group, instance string, c proxy.Count))
	if t.proxy != nil {
		counts = t.proxy.Counts
	}

	for ctx.Err() == nil {
		now := t.cluster.Now()
		async.Sleep(ctx, history.EndOf(history.StepAt(now)+1).Sub(now))

		healthy := healthyByGroup(t.cluster.State())
		step := history.StepAt(t.cluster.Now())
		t.own.Record(step, counts, healthy)
		t.recordSample(step)
	}
}

// healthyByGroup counts each group's healthy instances on nodes that are not down. Every group has an entry.
func healthyByGroup(s *fsm.State) map[string]int {
	healthy := map[string]int{}
	for name := range s.Groups.All() {
		healthy[name] = 0
	}
	for _, i := range s.Instances.All() {
		if i.State == fsm.Running && i.Health == fsm.Healthy && !s.IsOnDownNode(i) {
			healthy[i.Group]++
		}
	}
	return healthy
}

// TrafficSince implements [httpapi.TrafficSource]. A zero time asks for the whole history.
func (t *Traffic) TrafficSince(ctx context.Context, since time.Time) (*client.Traffic, error) {
	last := history.StepAt(t.cluster.Now().Add(-trafficSettled))
	after := last - int64(history.Kept)
	if !since.IsZero() {
		after = min(max(after, history.StepAt(since)), last)
	}

	nodes := t.trafficOfAll(ctx, after, last-int64(history.Kept))
	s := t.cluster.State()
	out := trafficView(s, nodes, after, last)
	out.Missing = appendMissing(out.Missing, s, nodes)
	return out, nil
}

// trafficOfAll returns every node's steps that follow step after. Callers within one second share a round of calls.
// If that round does not reach back far enough, a second round fetches everything since oldest, so that the nodes
// are asked at most twice a second.
func (t *Traffic) trafficOfAll(ctx context.Context, after, oldest int64) map[string][]history.Step {
	t.mu.Lock()
	defer t.mu.Unlock()
	if time.Since(t.asked) < trafficShared {
		if t.after <= after {
			return t.nodes
		}
		after = min(after, oldest)
	}

	// Other callers wait for this round too, so the first caller's cancellation must not end it.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), trafficTimeout)
	defer cancel()
	nodes := callTraffic.Gather(ctx, t.cluster, after)
	nodes[t.node] = t.own.Since(after) // the local steps also have the fields that are not sent
	t.asked, t.after, t.nodes = time.Now(), after, nodes
	return nodes
}

// trafficView adds up the nodes' steps in (after, last] for the API. A group gets series of requests only if it has
// a service, or had requests in these steps.
func trafficView(s *fsm.State, nodes map[string][]history.Step, after, last int64) *client.Traffic {
	steps := history.Sum(nodes, after, last)
	out := &client.Traffic{
		StepMs: history.Length.Milliseconds(), At: []int64{}, Groups: map[string]*client.TrafficSeries{},
		Nodes: map[string]float64{}, Instances: map[string]client.InstanceTraffic{}, Missing: []string{},
	}
	numbers := slices.Sorted(maps.Keys(steps))

	served := map[string]bool{}
	for name, g := range s.Groups.All() {
		served[name] = g.Service != nil
	}
	for _, number := range numbers {
		out.At = append(out.At, history.EndOf(number).UnixMilli())
		for name := range steps[number].Groups {
			served[name] = true
			out.Groups[name] = &client.TrafficSeries{}
		}
		for name := range steps[number].Healthy {
			out.Groups[name] = &client.TrafficSeries{}
		}
	}

	for name, series := range out.Groups {
		for _, number := range numbers {
			s := steps[number]
			var healthy *int
			if count, ok := s.Healthy[name]; ok {
				healthy = &count
			}
			series.Healthy = append(series.Healthy, healthy)
			if served[name] {
				now := flowView(s.Groups[name])
				series.Requests, series.Errors = append(series.Requests, now.Requests), append(series.Errors, now.Errors)
				series.P50Ms, series.P99Ms = append(series.P50Ms, now.P50Ms), append(series.P99Ms, now.P99Ms)
			}
		}
	}

	// Instances and nodes get only the newest step.
	if len(numbers) > 0 {
		newest := numbers[len(numbers)-1]
		for id, f := range steps[newest].Instances {
			out.Instances[id] = flowView(f)
		}
		for name, list := range nodes {
			for _, s := range list {
				if s.Number == newest {
					out.Nodes[name] = nodeRate(s)
				}
			}
		}
	}
	return out
}

// nodeRate returns a node's requests per second in a step.
func nodeRate(s history.Step) float64 {
	total := uint64(0)
	for _, f := range s.Groups {
		total += f.Requests
	}
	return perSecond(total)
}

func perSecond(n uint64) float64 { return float64(n) / history.Length.Seconds() }

// flowView converts one step's counts into rates, and latencies in milliseconds with two decimals.
func flowView(f history.Flow) client.InstanceTraffic {
	ms := func(q float64) *float64 {
		d, ok := f.Quantile(q)
		if !ok {
			return nil
		}
		v := math.Round(d.Seconds()*1e5) / 100
		return &v
	}
	return client.InstanceTraffic{Requests: perSecond(f.Requests), Errors: perSecond(f.Errors), P50Ms: ms(0.5), P99Ms: ms(0.99)}
}
