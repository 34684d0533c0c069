package client

import (
	"context"
	"net/http"

	"github.com/pacelinehq/paceline/fsm"
)

// LaunchRequest describes one more instance of a group. None of it applies to that instance's replacement.
type LaunchRequest struct {
	// Zone restricts the placement to one of the group's zones.
	Zone string `json:"zone,omitempty"`
	// Node is the node to launch on. It must match the group's zones and labels, and have the capacity.
	Node string `json:"node,omitempty"`
	// Environment adds variables to the template's, or overrides them. It requires the role deployer.
	// No response contains the values.
	Environment map[string]string `json:"environment,omitempty"`
}

// LaunchInstance raises a group's desired size by one, and returns the new instance before it has started.
func (c *Client) LaunchInstance(ctx context.Context, group string, req LaunchRequest, opts ...Option) (*fsm.Instance, error) {
	return c.exchange[fsm.Instance](ctx, http.MethodPost, path("groups", group, "instances"), req, opts)
}

// LaunchStandaloneInstance launches an instance of a template in a new group of one, and returns it before it has started.
// [Client.StopInstance] deletes that group.
func (c *Client) LaunchStandaloneInstance(ctx context.Context, template string, req LaunchRequest, opts ...Option) (*fsm.Instance, error) {
	return c.exchange[fsm.Instance](ctx, http.MethodPost, path("templates", template, "instances"), req, opts)
}
