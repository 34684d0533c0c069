package client

import (
	"context"
	"net/http"
	"strconv"

	"github.com/pacelinehq/paceline/fsm"
)

// AllRollouts lists the newest rollout of each group.
func (c *Client) AllRollouts(ctx context.Context, opts ...Option) (*List[fsm.Rollout], error) {
	return get[List[fsm.Rollout]](ctx, c, path("rollouts"), opts)
}

// Rollouts lists a group's rollouts, newest first.
func (c *Client) Rollouts(ctx context.Context, group string, opts ...Option) (*List[fsm.Rollout], error) {
	return get[List[fsm.Rollout]](ctx, c, path("groups", group, "rollouts"), opts)
}

// GetRollout reads a rollout.
func (c *Client) GetRollout(ctx context.Context, group string, id int, opts ...Option) (*fsm.Rollout, error) {
	return get[fsm.Rollout](ctx, c, path("groups", group, "rollouts", strconv.Itoa(id)), opts)
}

// RollBackGroup goes back to a version that has worked; 0 is the last one.
func (c *Client) RollBackGroup(ctx context.Context, group string, version int, opts ...Option) (*fsm.Rollout, error) {
	opts = append([]Option{query("version", strconv.Itoa(version))}, opts...)
	return send[fsm.Rollout](ctx, c, http.MethodPost, path("groups", group, "rollback"), nil, opts)
}

// RestartGroup replaces a group's instances by a rollout to the same version.
func (c *Client) RestartGroup(ctx context.Context, group string, opts ...Option) (*fsm.Rollout, error) {
	return send[fsm.Rollout](ctx, c, http.MethodPost, path("groups", group, "restart"), nil, opts)
}

// PauseRollout holds a group's rollout at its step.
func (c *Client) PauseRollout(ctx context.Context, group string, opts ...Option) (*fsm.Rollout, error) {
	return send[fsm.Rollout](ctx, c, http.MethodPost, path("groups", group, "pause"), nil, opts)
}

// ResumeRollout lets a group's paused, stalled or failed rollout go on.
func (c *Client) ResumeRollout(ctx context.Context, group string, opts ...Option) (*fsm.Rollout, error) {
	return send[fsm.Rollout](ctx, c, http.MethodPost, path("groups", group, "resume"), nil, opts)
}
