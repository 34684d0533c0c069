package docker

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"strings"

	containertypes "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/client"

	"github.com/pacelinehq/paceline/scaling/driver"
)

// helperID begins what a helper has in the place of an instance's ID, which has no dot. A helper is a short-lived
// container that works for the node. Its ID is locked while it is needed, and a sweep removes any other.
const helperID = "helper."

// fileCapabilities let root read, write, own and delete the files of any user.
var fileCapabilities = []string{"CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID"}

var _ driver.HelperDriver = (*Driver)(nil)

// StartHelper implements [driver.HelperDriver].
func (d *Driver) StartHelper(ctx context.Context, args []string, dirs []driver.HelperDir) (stop func(), err error) {
	image, err := d.ownImage(ctx)
	if err != nil {
		return nil, err
	}

	host := &containertypes.HostConfig{
		ReadonlyRootfs: true, CapAdd: fileCapabilities, Init: new(false), AutoRemove: true,
		Resources: containertypes.Resources{PidsLimit: new(int64(defaultProcesses))},
	}
	for _, dir := range dirs {
		host.Mounts = append(host.Mounts, mount.Mount{Type: mount.TypeBind, Source: dir.Source, Target: dir.Path, ReadOnly: dir.ReadOnly})
	}

	c, remove, err := d.createHelper(ctx, &containertypes.Config{Image: image, User: "0:0", Entrypoint: []string{ownProgram}, Cmd: args}, host)
	if err != nil {
		return nil, err
	}
	stop = func() { _ = remove() } // or a sweep does

	err = d.engine.call(ctx, func(ctx context.Context, api *client.Client) error {
		_, err := api.ContainerStart(ctx, c.name, client.ContainerStartOptions{})
		return err
	})
	if err != nil {
		stop()
		return nil, err
	}
	return stop, nil
}

// withScratch calls use with a container of an image that is never started, and returns once that is removed.
func (d *Driver) withScratch(ctx context.Context, img image, mounts []mount.Mount, use func(*container) error) error {
	config := &containertypes.Config{Image: img.reference, Entrypoint: []string{"/never-started"}}
	c, remove, err := d.createHelper(ctx, config, &containertypes.HostConfig{Mounts: mounts})
	if err != nil {
		return err
	}

	failure := use(c)
	return cmp.Or(failure, remove())
}

// createHelper creates a helper without a network, a log or further privileges.
func (d *Driver) createHelper(ctx context.Context, config *containertypes.Config, host *containertypes.HostConfig) (c *container, remove func() error, err error) {
	c = d.newContainer(helperID + rand.Text())
	if !d.tryLock(c.id) {
		return nil, nil, errors.New("two helpers have one name")
	}
	remove = func() error {
		defer d.unlock(c.id)
		return c.remove(context.WithoutCancel(ctx))
	}

	config.Labels = map[string]string{labelOwner: d.owner, labelInstance: c.id, labelGroup: "", labelVolumes: ""}
	host.NetworkMode, host.SecurityOpt, host.CapDrop = "none", []string{"no-new-privileges"}, []string{"ALL"}
	host.LogConfig = containertypes.LogConfig{Type: "none"}

	limited, cancel := context.WithTimeout(ctx, imageTimeout) // the engine may copy an image's files meanwhile
	defer cancel()
	err = d.engine.stream(limited, func(ctx context.Context, api *client.Client) error {
		_, err := api.ContainerCreate(ctx, client.ContainerCreateOptions{Name: c.name, Config: config, HostConfig: host})
		return err
	})
	if err != nil {
		d.unlock(c.id) // a sweep removes what the engine creates late
		return nil, nil, err
	}
	return c, remove, nil
}

// removeStaleHelper removes a container with this node's label if it is a helper that nothing waits for.
func (d *Driver) removeStaleHelper(ctx context.Context, id string) {
	if strings.HasPrefix(id, helperID) && d.tryLock(id) {
		defer d.unlock(id)
		_ = d.newContainer(id).remove(ctx) // the next sweep tries again
	}
}
