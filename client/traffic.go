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

// InstanceTraffic is the traffic of one instance in the last step.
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
