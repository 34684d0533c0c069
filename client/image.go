package client

import (
	"context"
)

// ImageReport is what the nodes know of the container image of a group.
type ImageReport struct {
	// Known is false if the group runs no containers, or no node has inspected its image yet.
	Known bool `json:"known"`
	// UnmountedVolumes are the paths that the image declares as a VOLUME, and at which the group mounts no volume.
	// What a container writes there is deleted with it.
	UnmountedVolumes []string `json:"unmountedVolumes,omitempty"`
}

// GroupImage asks the nodes about the image of a group's current version.
func (c *Client) GroupImage(ctx context.Context, group string, opts ...Option) (*ImageReport, error) {
	return get[ImageReport](ctx, c, path("groups", group, "image"), opts)
}
