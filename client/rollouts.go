package client

import (
	"context"
	"net/http"
	"strconv"

	"github.com/pacelinehq/paceline/fsm"
)

// AllRollouts lists the newest rollout of each group.
func (c *Client) AllRollouts(ctx context.Context, opts ...Option) (*List[fsm.Rollout], error) {
	return c.get[List[fsm.Rollout]](ctx, path("rollouts"), opts)
}

// Rollouts lists a group's rollouts, newest first.
func (c *Client) Rollouts(ctx context.Context, group string, opts ...Option) (*List[fsm.Rollout], error) {
	return c.get[List[fsm.Rollout]](ctx, path("groups", group, "rollouts"), opts)
}

// GetRollout reads a rollout.
func (c *Client) GetRollout(ctx context.Context, group string, id int, opts ...Option) (*fsm.Rollout, error) {
	return c.get[fsm.Rollout](ctx, path("groups", group, "rollouts", strconv.Itoa(id)), opts)
}

// RollBackGroup goes back to a version that has worked; 0 is the last one.
func (c *Client) RollBackGroup(ctx context.Context, group string, version int, opts ...Option) (*fsm.Rollout, error) {
	opts = append([]Option{query("version", strconv.Itoa(version))}, opts...)
	return c.exchange[fsm.Rollout](ctx, http.MethodPost, path("groups", group, "rollback"), nil, opts)
}

// RestartGroup replaces a group's instances by a rollout to the same version.
func (c *Client) RestartGroup(ctx context.Context, group string, opts ...Option) (*fsm.Rollout, error) {
	return c.exchange[fsm.Rollout](ctx, http.MethodPost, path("groups", group, "restart"), nil, opts)
}

// PromoteRequest says which stages of a rollout are skipped.
type PromoteRequest struct {
	// All skips all remaining canary steps instead of only the current one.
	All bool `json:"all,omitempty"`
	// Rollout is a precondition: if set, the request is rejected when a different rollout is in progress.
	Rollout int `json:"rollout,omitempty"`
	// Share is a precondition: if set, the request is rejected when the current stage has a different traffic
	// percentage.
	Share int `json:"share,omitempty"`
}

// PromoteRollout skips a canary step, or stops keeping the old side of a blue/green switch.
func (c *Client) PromoteRollout(ctx context.Context, group string, req PromoteRequest, opts ...Option) (*fsm.Rollout, error) {
	return c.exchange[fsm.Rollout](ctx, http.MethodPost, path("groups", group, "promote"), req, opts)
}

// PauseRollout holds a group's rollout at its step.
func (c *Client) PauseRollout(ctx context.Context, group string, opts ...Option) (*fsm.Rollout, error) {
	return c.exchange[fsm.Rollout](ctx, http.MethodPost, path("groups", group, "pause"), nil, opts)
}

// ResumeRollout lets a group's paused, stalled or failed rollout go on.
func (c *Client) ResumeRollout(ctx context.Context, group string, opts ...Option) (*fsm.Rollout, error) {
	return c.exchange[fsm.Rollout](ctx, http.MethodPost, path("groups", group, "resume"), nil, opts)
}
