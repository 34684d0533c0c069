package client

import (
	"context"

	"github.com/pacelinehq/paceline/fsm"
)

// ImageReport is what the nodes know of the container image of a group.
type ImageReport = fsm.ImageReport

// GroupImage asks the nodes about the image of a group's current version.
func (c *Client) GroupImage(ctx context.Context, group string, opts ...Option) (*ImageReport, error) {
	return c.get[ImageReport](ctx, path("groups", group, "image"), opts)
}
