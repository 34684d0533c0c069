package client

import (
	"context"
	"strconv"
	"time"
)

// Traffic is the answer of GET /v1/traffic: what the proxies of all nodes have
// counted, in steps of one length, the last hour at most.
type Traffic struct {
	// StepMs is the length of a step.
	StepMs int64 `json:"stepMs"`
	// At has the end of each step, in milliseconds since 1970.
	At []int64 `json:"at"`
	// Groups have a value for each step; null where none is known.
	Groups map[string]*TrafficSeries `json:"groups"`
	// Nodes tell how many requests a second each node had in the last step.
	Nodes map[string]float64 `json:"nodes"`
	// Instances tell of the last step, by id. One that was asked nothing is absent.
	Instances map[string]InstanceTraffic `json:"instances"`
	// Missing are the nodes whose part is not in the figures: they are down, or did not
	// answer in time.
	Missing []string `json:"missing"`
}

// TrafficSeries is the traffic of one group, a value for each step.
type TrafficSeries struct {
	// Requests are those a second. A group without a service has none of these figures.
	Requests []float64 `json:"requests,omitempty"`
	// Errors are the answers of class 5xx and the requests without any, a second.
	Errors []float64 `json:"errors,omitempty"`
	// P50Ms is the time that half of the answers did not exceed.
	P50Ms []*float64 `json:"p50Ms,omitempty"`
	// P99Ms is the time that 99 % of the answers did not exceed.
	P99Ms []*float64 `json:"p99Ms,omitempty"`
	// Healthy counts the healthy instances.
	Healthy []*int `json:"healthy"`
}

// InstanceTraffic is the traffic of an instance or a service in one step.
type InstanceTraffic struct {
	// Requests are those a second.
	Requests float64 `json:"requests"`
	// Errors are the answers of class 5xx and the requests without any, a second.
	Errors float64 `json:"errors"`
	// P50Ms is the time that half of the answers did not exceed.
	P50Ms *float64 `json:"p50Ms"`
	// P99Ms is the time that 99 % of the answers did not exceed.
	P99Ms *float64 `json:"p99Ms"`
}

// TrafficDetails tells where requests arrive, why they fail and how long they take, for one
// service or for all together.
type TrafficDetails struct {
	// StepMs is the length of a step.
	StepMs int64 `json:"stepMs"`
	// Steps are those of the last 15 minutes, the oldest first.
	Steps []TrafficStep `json:"steps"`
	// BoundsMs has the upper bound of each bucket of latency.
	BoundsMs []float64 `json:"boundsMs"`
	// Groups have the last step of each service. One without requests may be absent.
	Groups map[string]InstanceTraffic `json:"groups"`
	// Nodes have the same for each node at which requests arrive. One that has not recorded the step is absent.
	Nodes map[string]map[string]InstanceTraffic `json:"nodes"`
	// Ejections are in force now.
	Ejections []Ejection `json:"ejections"`
	// Missing are the nodes whose part is not in the figures: they did not answer, or their version is too old.
	Missing []string `json:"missing"`
}

// TrafficStep is the traffic within one step.
type TrafficStep struct {
	// At is the end of the step, in milliseconds since 1970.
	At int64 `json:"at"`
	InstanceTraffic
	// Failures counts requests by cause: instance_5xx, no_instance, no_connection, timeout, broken,
	// connection_limit, no_quorum, unanswered, and rate_limit, which is not among the errors.
	Failures map[string]uint64 `json:"failures,omitempty"`
	// Latency is the histogram, as pairs of an index of boundsMs and a number of requests.
	Latency []uint64 `json:"latency,omitempty"`
}

// Ejection says that one node avoids an instance for a while.
type Ejection struct {
	// Group is that of the instance.
	Group string `json:"group"`
	// Instance is the id of the instance.
	Instance string `json:"instance"`
	// By is the node that has ejected it. Each node decides for itself.
	By string `json:"by"`
	// Reason is what the node saw, such as "failures" or "no connection".
	Reason string `json:"reason"`
	// Since is when the node ejected it.
	Since time.Time `json:"since"`
}

// Traffic reads the traffic of the last hour, from all nodes.
func (c *Client) Traffic(ctx context.Context, opts ...Option) (*Traffic, error) {
	return get[Traffic](ctx, c, path("traffic"), opts)
}

// WithSince leaves out what came until a time. The zero time leaves out nothing.
func WithSince(t time.Time) Option {
	if t.IsZero() {
		return query("since", "")
	}
	return query("since", strconv.FormatInt(t.UnixMilli(), 10))
}
