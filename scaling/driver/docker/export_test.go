package docker

import (
	"context"
	"io"
	"time"

	"github.com/moby/moby/client"

	"github.com/pacelinehq/paceline/scaling/driver"
)

// UplinkOf returns the port of a bridge that leads out of the machine.
var UplinkOf = uplinkOf

// CreateNetwork creates a network for host names.
var CreateNetwork = (*Driver).createNetwork

// ContainerName is what the engine calls the container of an instance.
func ContainerName(d *Driver, id string) string { return d.newContainer(id).name }

// ChownByEngine changes the owner of a directory as a node does that is not root.
func ChownByEngine(ctx context.Context, d *Driver, anyImage, dir string, uid int) error {
	return d.chown(ctx, image{reference: anyImage}, dir, owner{uid, uid}, 0o700)
}

// QueueOutput reads the engine's stream of a command, and returns the function that passes it on to a client.
func QueueOutput(ctx context.Context, from io.Reader, isRunning func() bool) (copyTo func(stdout, stderr io.Writer) error) {
	q := newOutputQueue(ctx, isRunning)
	go q.fill(from, true)
	return q.copyTo
}

// SetExitPatience sets how long ConfirmExit watches the engine.
func SetExitPatience(d *Driver, patience time.Duration) { d.exitPatience = patience }

// TakeEveryLaunchForHung must be called before the first launch.
func TakeEveryLaunchForHung(d *Driver) { d.launches.hungAfter = 0 }

// ChooseUser returns the user of a container on a node with another configuration, if its image had a USER.
func ChooseUser(ctx context.Context, d *Driver, cfg Config, s driver.Spec, imageUser string) (user string, mayBeRoot bool, err error) {
	img, err := d.obtainImage(ctx, s)
	if err != nil {
		return "", false, err
	}
	img.Config.User = imageUser

	other := &Driver{cfg: cfg, owner: d.owner + "-other", engine: d.engine, busy: map[string]bool{}}
	who, err := other.chooseUser(ctx, s, img)
	return who.user, who.mayBeRoot, err
}

// RemoveImageOf removes the image that an artifact was loaded as.
func RemoveImageOf(ctx context.Context, d *Driver, s driver.Spec) error {
	img, err := d.obtainImage(ctx, s)
	if err != nil {
		return err
	}
	return d.engine.call(ctx, func(ctx context.Context, api *client.Client) error {
		_, err := api.ImageRemove(ctx, img.reference, client.ImageRemoveOptions{PruneChildren: true})
		return err
	})
}

// ReadsCgroup reports whether the usage of an instance is read without the engine.
func ReadsCgroup(d *Driver, id string) bool {
	c, err := d.get(id)
	if err != nil {
		return false
	}

	c.meter.mu.Lock()
	defer c.meter.mu.Unlock()
	return c.meter.cgroup != nil && !c.meter.isAsking
}
