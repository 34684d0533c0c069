package client

import (
	"context"
	"strconv"
	"time"
)

// Traffic is the response of GET /v1/traffic: the traffic through all nodes' proxies over at most the last hour,
// in equal time steps.
type Traffic struct {
	// StepMs is the length of a step.
	StepMs int64 `json:"stepMs"`
	// At lists the end of each step, in milliseconds of Unix time.
	At []int64 `json:"at"`
	// Groups holds each group's time series, with null for unknown values.
	Groups map[string]*TrafficSeries `json:"groups"`
	// Nodes holds each node's requests per second in the last step.
	Nodes map[string]float64 `json:"nodes"`
	// Instances holds the traffic of the last step, by instance ID. Instances without requests are omitted.
	Instances map[string]InstanceTraffic `json:"instances"`
	// Missing lists the nodes excluded from the figures because they are down or did not respond in time.
	Missing []string `json:"missing"`
}

// TrafficSeries is the traffic of one group, a value for each step.
type TrafficSeries struct {
	// Requests is the number of requests per second. A group without a service has no request figures.
	Requests []float64 `json:"requests,omitempty"`
	// Errors is the number of requests per second with a 5xx response, a server error of gRPC or no response.
	Errors []float64 `json:"errors,omitempty"`
	// P50Ms is the median latency, in milliseconds.
	P50Ms []*float64 `json:"p50Ms,omitempty"`
	// P99Ms is the 99th percentile latency, in milliseconds.
	P99Ms []*float64 `json:"p99Ms,omitempty"`
	// Healthy counts the healthy instances.
	Healthy []*int `json:"healthy"`
}

// InstanceTraffic is the traffic of an instance or a service in one step.
type InstanceTraffic struct {
	// Requests is the number of requests per second.
	Requests float64 `json:"requests"`
	// Errors is the number of requests per second with a 5xx response, a server error of gRPC or no response.
	Errors float64 `json:"errors"`
	// P50Ms is the median latency, in milliseconds.
	P50Ms *float64 `json:"p50Ms"`
	// P99Ms is the 99th percentile latency, in milliseconds.
	P99Ms *float64 `json:"p99Ms"`
}

// TrafficDetails breaks down the traffic of one or all services by node, failure cause and latency.
type TrafficDetails struct {
	// StepMs is the length of a step.
	StepMs int64 `json:"stepMs"`
	// Steps are the steps of the last 15 minutes, oldest first.
	Steps []TrafficStep `json:"steps"`
	// BoundsMs lists the upper bounds of the latency buckets.
	BoundsMs []float64 `json:"boundsMs"`
	// Groups holds the last step of each service. Services without requests may be omitted.
	Groups map[string]InstanceTraffic `json:"groups"`
	// Nodes holds the last step of each node that receives requests. Nodes that have not recorded the step are
	// omitted.
	Nodes map[string]map[string]InstanceTraffic `json:"nodes"`
	// Ejections are the active ejections.
	Ejections []Ejection `json:"ejections"`
	// Missing lists the nodes excluded from the figures because they did not respond.
	Missing []string `json:"missing"`
}

// TrafficStep is the traffic within one step.
type TrafficStep struct {
	// At is the end of the step, in milliseconds of Unix time.
	At int64 `json:"at"`
	InstanceTraffic
	// Failures counts requests by cause: instance_5xx, grpc_error, no_instance, no_connection, timeout, broken,
	// connection_limit, buffer_disk, no_quorum, no_passwords, no_turn, no_answer, storage_full, unanswered, and rate_limit, which is not among the errors.
	Failures map[string]uint64 `json:"failures,omitempty"`
	// Latency is the histogram, as pairs of an index of boundsMs and a number of requests.
	Latency []uint64 `json:"latency,omitempty"`
}

// Ejection reports that a node has temporarily removed an instance from load balancing.
type Ejection struct {
	// Group is the instance's group.
	Group string `json:"group"`
	// Instance is the instance ID.
	Instance string `json:"instance"`
	// By is the node that ejected the instance. Nodes eject independently.
	By string `json:"by"`
	// Reason is the cause of the ejection, such as "failures" or "no connection".
	Reason string `json:"reason"`
	// Since is when the node ejected it.
	Since time.Time `json:"since"`
}

// Traffic reads the traffic of the last hour, from all nodes.
func (c *Client) Traffic(ctx context.Context, opts ...Option) (*Traffic, error) {
	return c.get[Traffic](ctx, path("traffic"), opts)
}

// WithSince leaves out what came until a time. The zero time leaves out nothing.
func WithSince(t time.Time) Option {
	if t.IsZero() {
		return query("since", "")
	}
	return query("since", strconv.FormatInt(t.UnixMilli(), 10))
}
