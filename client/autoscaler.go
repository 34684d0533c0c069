package client

import (
	"context"
	"net/http"

	"github.com/pacelinehq/paceline/fsm"
)

// Why is an explanation of a group's desired size, with the verdict on its requests.
type Why struct {
	fsm.Why
	// Verdict says whether the group's requests are slow, wait or fail, and why. It is present only if the request asks
	// for it, and something has been measured.
	Verdict *Verdict `json:"verdict,omitempty"`
}

// Why explains the desired size of a group.
func (c *Client) Why(ctx context.Context, group string, opts ...Option) (*fsm.Why, error) {
	return c.get[fsm.Why](ctx, path("groups", group, "why"), opts)
}

// WhyWithVerdict is [Client.Why] with the verdict on the group's requests. It costs the node as much as [Client.Status].
func (c *Client) WhyWithVerdict(ctx context.Context, group string, opts ...Option) (*Why, error) {
	return c.get[Why](ctx, path("groups", group, "why"), append([]Option{query("verdict", "true")}, opts...))
}

// ScaleOn gives a group that is written the default set of policies for a text such as "requests=100".
func ScaleOn(text string) Option { return WithFilter("scaleOn", text) }

// SuspendRequest suspends autoscaling.
type SuspendRequest struct {
	// Reason is a human-readable reason.
	Reason string `json:"reason"`
	// For is how long the suspension lasts. If omitted, it lasts until it is removed.
	For fsm.Duration `json:"for,omitzero"`
}

func suspensionPath(group, policy string) string {
	switch {
	case policy != "":
		return path("groups", group, "policies", policy, "suspension")
	case group != "":
		return path("groups", group, "suspension")
	}
	return path("autoscaler", "suspension")
}

// SuspendScaling suspends a policy. An empty policy means all of the group, an empty group all groups.
func (c *Client) SuspendScaling(ctx context.Context, group, policy string, req SuspendRequest, opts ...Option) (*fsm.Suspension, error) {
	return c.exchange[fsm.Suspension](ctx, http.MethodPut, suspensionPath(group, policy), req, opts)
}

// ResumeScaling ends what [Client.SuspendScaling] has begun with the same names.
func (c *Client) ResumeScaling(ctx context.Context, group, policy string, opts ...Option) error {
	_, err := c.Raw(ctx, http.MethodDelete, suspensionPath(group, policy), nil, opts...)
	return err
}

// Suspensions lists those in force.
func (c *Client) Suspensions(ctx context.Context, opts ...Option) (*List[fsm.Suspension], error) {
	return c.get[List[fsm.Suspension]](ctx, path("autoscaler", "suspensions"), opts)
}
