package docker

import (
	"cmp"
	"context"
	"io"
	"path"

	"github.com/moby/moby/client"

	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/instance/innerprobe"
)

// ownBinary is this process's file, also after an upgrade has replaced it.
const ownBinary = "/proc/self/exe"

// isolate leaves a container nothing but its own loopback. An internal network would not do: its containers reach
// this machine's listeners at the gateway, and older engines resolve outside names for them.
func isolate(req client.ContainerCreateOptions, s driver.Spec) {
	req.HostConfig.NetworkMode, req.HostConfig.PortBindings = "none", nil
	req.Config.Labels[labelAddress] = ""

	// Programs such as the JVM fail if their host's name does not resolve.
	req.Config.Hostname = cmp.Or(req.Config.Hostname, s.Group)
	req.HostConfig.ExtraHosts = []string{req.Config.Hostname + ":127.0.0.1"}
}

// addProbe copies the node's binary into a container that is checked from inside. A mount would fail for a node that
// runs in a container itself, and for a file that only the node's user may run.
func (c *container) addProbe(ctx context.Context, s driver.Spec) error {
	if !s.Isolated || s.Environment[innerprobe.Variable] == "" {
		return nil
	}

	return withOwnBinary(innerprobe.Path, func(archive io.Reader) error {
		return c.engine.stream(ctx, func(ctx context.Context, api *client.Client) error {
			_, err := api.CopyToContainer(ctx, c.name, client.CopyToContainerOptions{DestinationPath: path.Dir(innerprobe.Path), Content: archive})
			return err
		})
	})
}
