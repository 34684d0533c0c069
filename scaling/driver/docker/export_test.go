package docker

import (
	"context"
	"io"
)

// UplinkOf returns the port of a bridge that leads out of the machine.
var UplinkOf = uplinkOf

// ContainerName is what the engine calls the container of an instance.
func ContainerName(d *Driver, id string) string { return d.newContainer(id).name }

// ChownByEngine changes the owner of a mount as a node does that is not root.
func ChownByEngine(ctx context.Context, d *Driver, id, dir string, uid int) error {
	return d.newContainer(id).chown(ctx, dir, owner{uid, uid})
}

// QueueOutput reads the engine's stream of a command, and returns the function that passes it on to a client.
func QueueOutput(ctx context.Context, from io.Reader, isRunning func() bool) (copyTo func(stdout, stderr io.Writer) error) {
	q := newOutputQueue(ctx, isRunning)
	go q.fill(from, true)
	return q.copyTo
}

// TakeEveryLaunchForHung must be called before the first launch.
func TakeEveryLaunchForHung(d *Driver) { d.launches.hungAfter = 0 }
