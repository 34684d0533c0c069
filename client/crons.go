package client

import (
	"context"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// CronItem is a cron in a listing.
type CronItem struct {
	fsm.Cron
	// NextStartAt is when its next run is scheduled; omitted while it is paused.
	NextStartAt time.Time `json:"nextStartAt,omitzero"`
	// Running has the IDs of its runs that have not ended.
	Running []int `json:"running,omitempty"`
	// Failing is true while status.lastFailure is a problem.
	Failing bool `json:"failing,omitempty"`
}

// PutCron creates or replaces a cron of a group.
func (c *Client) PutCron(ctx context.Context, cron fsm.Cron, opts ...Option) (*fsm.Cron, error) {
	return c.exchange[fsm.Cron](ctx, http.MethodPut, path("groups", cron.Group, "crons", cron.Name), cron, opts)
}

// PatchCron changes some fields of a cron by a JSON merge patch.
func (c *Client) PatchCron(ctx context.Context, group, name string, fields any, opts ...Option) (*fsm.Cron, error) {
	return c.patch[fsm.Cron](ctx, path("groups", group, "crons", name), fields, opts)
}

// GetCron reads a cron.
func (c *Client) GetCron(ctx context.Context, group, name string, opts ...Option) (*fsm.Cron, error) {
	return c.get[fsm.Cron](ctx, path("groups", group, "crons", name), opts)
}

// ListCrons lists a page of the crons of all groups, with their next starts.
func (c *Client) ListCrons(ctx context.Context, opts ...Option) (*List[CronItem], error) {
	return c.get[List[CronItem]](ctx, path("crons"), opts)
}

// GroupCrons lists a group's crons, with their next starts.
func (c *Client) GroupCrons(ctx context.Context, group string, opts ...Option) (*List[CronItem], error) {
	return c.get[List[CronItem]](ctx, path("groups", group, "crons"), opts)
}

// DeleteCron removes a cron. Its runs that have begun continue.
func (c *Client) DeleteCron(ctx context.Context, group, name string, opts ...Option) error {
	return c.act(ctx, http.MethodDelete, path("groups", group, "crons", name), nil, opts)
}

// RunCron starts a cron's command now. It does not wait for the end.
func (c *Client) RunCron(ctx context.Context, group, name string, opts ...Option) (*fsm.Run, error) {
	return c.exchange[fsm.Run](ctx, http.MethodPost, path("groups", group, "crons", name, "run"), nil, opts)
}

// ResetCron sets back a schedule that is ahead of the nodes' clocks. Times that were started while the
// clocks were wrong start again.
func (c *Client) ResetCron(ctx context.Context, group, name string, opts ...Option) (*fsm.Cron, error) {
	return c.exchange[fsm.Cron](ctx, http.MethodPost, path("groups", group, "crons", name, "reset"), nil, opts)
}
