package client

import "context"

// DrainStatus is the progress of a node's drain.
type DrainStatus struct {
	Node string `json:"node"`
	// Drained is set from `paceline node drain` until `paceline node undrain`.
	Drained bool `json:"drained"`
	// Done is set when the node is drained and nothing is pending: it can stop or leave without harm, but for what is in Staying.
	Done bool `json:"done"`
	// Pending is what the drain still waits for.
	Pending []DrainPending `json:"pending"`
	// Staying is what a drain does not move and does not wait for.
	Staying []DrainStaying `json:"staying,omitempty"`
}

// DrainStaying is one thing that stays on a drained node, and is unavailable while the node is down.
type DrainStaying struct {
	// Kind is "volume".
	Kind string `json:"kind"`
	// Name is the name of the volume, as in "db/data".
	Name string `json:"name"`
	// Message describes what stays.
	Message string `json:"message"`
	// Hint names the command that moves it, or shows its move.
	Hint string `json:"hint,omitempty"`
}

// DrainPending is one thing that a drain waits for.
type DrainPending struct {
	// Kind is "group", "run" or "keyspace".
	Kind string `json:"kind"`
	// Name is the name of the group, of the run's group, or of the keyspace.
	Name string `json:"name"`
	// Count is the number of instances, runs or shards.
	Count int `json:"count"`
	// Message describes what is pending.
	Message string `json:"message"`
	// Blocked is set if the cluster has too few nodes, so that waiting does not help.
	Blocked bool `json:"blocked,omitempty"`
	// Hint names a remedy, or a command that shows more.
	Hint string `json:"hint,omitempty"`
}

// DrainStatus returns what the drain of a node still waits for.
func (c *Client) DrainStatus(ctx context.Context, name string, opts ...Option) (*DrainStatus, error) {
	return c.get[DrainStatus](ctx, path("nodes", name, "drain", "status"), opts)
}
