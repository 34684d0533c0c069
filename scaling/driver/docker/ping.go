package docker

import (
	"context"
	"time"

	"github.com/moby/moby/client"
)

// pingTimeout is how long the engine may take to respond to a ping.
const pingTimeout = 3 * time.Second

// Ping returns an error if the engine does not respond. A proxy in front of the socket may refuse the
// request, which is a response too.
func (d *Driver) Ping(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()

	return d.engine.call(ctx, func(context.Context, *client.Client) error { return nil }) // connecting pings
}

// RootDir returns the directory in which the engine keeps images and containers, or "" if it does not say.
func (d *Driver) RootDir(ctx context.Context) string {
	if known := d.rootDir.Load(); known != nil {
		return *known
	}

	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()

	var result client.SystemInfoResult
	err := d.engine.call(ctx, func(ctx context.Context, api *client.Client) (err error) {
		result, err = api.Info(ctx, client.InfoOptions{})
		return err
	})
	if err != nil {
		return ""
	}
	d.rootDir.Store(&result.Info.DockerRootDir)
	return result.Info.DockerRootDir
}
