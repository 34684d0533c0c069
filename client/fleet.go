package client

import (
	"context"
	"time"
)

// DrainMove describes how a drain affects the instances of one group, one volume, or the shard replicas of one keyspace.
type DrainMove struct {
	// Kind is "group", "volume" or "keyspace".
	Kind string `json:"kind"`
	// Name is the name of the group, volume or keyspace.
	Name string `json:"name"`
	// Count is the number on the node: the sum of To, Stay and End.
	Count int `json:"count"`
	// To is the number that move to each other node.
	To map[string]int `json:"to"`
	// Stay is the number that cannot be placed elsewhere and remain on the node.
	Stay int `json:"stay"`
	// End is the number that stop without a replacement.
	End int `json:"end"`
	// Reason explains an outcome other than a plain move.
	Reason string `json:"reason,omitempty"`
}

// PreviewDrain returns what draining a node would do if every replacement became healthy. It changes nothing.
func (c *Client) PreviewDrain(ctx context.Context, name string, opts ...Option) (*List[DrainMove], error) {
	return c.get[List[DrainMove]](ctx, path("nodes", name, "drain"), opts)
}

// CheckHistory lists the recent health check results of an instance.
type CheckHistory struct {
	// Type is the health check type, such as "http"; "none" if the instance has no check.
	Type string `json:"type"`
	// Items are the last 100 checks since the instance's node started, newest first.
	Items []CheckResult `json:"items"`
}

// CheckResult is the outcome of one health check or heartbeat.
type CheckResult struct {
	// At is when the check ended, by the clock of the instance's node.
	At time.Time `json:"at"`
	// TookMs is how long the check took; absent for a heartbeat.
	TookMs float64 `json:"tookMs,omitempty"`
	// Status is the status code of the response to an http check; absent if there was none.
	Status int `json:"status,omitempty"`
	// Problem says why the check failed; absent if it passed.
	Problem string `json:"problem,omitempty"`
	// Output is what a failed check or heartbeat has said, with secret values masked. It is returned only to callers who
	// may read the group's logs.
	Output string `json:"output,omitempty"`
}

// ListInstanceChecks reads the last health checks of an instance from its node.
func (c *Client) ListInstanceChecks(ctx context.Context, id string, opts ...Option) (*CheckHistory, error) {
	return c.get[CheckHistory](ctx, path("instances", id, "checks"), opts)
}
