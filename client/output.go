package client

import "context"

// InstanceOutput is the end of what an instance has printed, with the values of its secrets masked.
type InstanceOutput struct {
	// Lines are the last lines of standard output and standard error: at most 100, and 16 KiB.
	Lines []string `json:"lines"`
	// Truncated is true if the instance has printed more before them.
	Truncated bool `json:"truncated,omitempty"`
	// Check is the output of the instance's last health check, if it failed.
	Check string `json:"check,omitempty"`
	// Withheld is why there are no lines: the node cannot tell which secret values to mask.
	Withheld string `json:"withheld,omitempty"`
}

// GetInstanceOutput reads the last lines of an instance or a run from its node. It needs the same
// right as [Client.InstanceLogs].
func (c *Client) GetInstanceOutput(ctx context.Context, id string, opts ...Option) (*InstanceOutput, error) {
	return c.get[InstanceOutput](ctx, path("instances", id, "output"), opts)
}
