package client

import (
	"context"
	"net/http"

	"github.com/pacelinehq/paceline/fsm"
)

// MaintenanceRequest begins a group's maintenance, or replaces its settings.
type MaintenanceRequest struct {
	// Page is the HTML that browsers get; by default the service's error page, or a built-in one. It requires the role
	// deployer.
	Page string `json:"page,omitempty"`
	// RetryAfter is the value of the Retry-After header, from 1s to 24h; 1m by default.
	RetryAfter fsm.Duration `json:"retryAfter,omitzero"`
}

// GetMaintenance reads a group's maintenance. The error is [fsm.NotFound] if there is none.
func (c *Client) GetMaintenance(ctx context.Context, group string, opts ...Option) (*fsm.Maintenance, error) {
	return c.get[fsm.Maintenance](ctx, path("groups", group, "maintenance"), opts)
}

// StartMaintenance makes all proxies respond to a group's requests with 503, until [Client.EndMaintenance].
func (c *Client) StartMaintenance(ctx context.Context, group string, req MaintenanceRequest, opts ...Option) (*fsm.Maintenance, error) {
	return c.exchange[fsm.Maintenance](ctx, http.MethodPut, path("groups", group, "maintenance"), req, opts)
}

// EndMaintenance routes a group's requests to its instances again. It also succeeds if the group is not in maintenance.
func (c *Client) EndMaintenance(ctx context.Context, group string, opts ...Option) error {
	_, err := c.Raw(ctx, http.MethodDelete, path("groups", group, "maintenance"), nil, opts...)
	return err
}
