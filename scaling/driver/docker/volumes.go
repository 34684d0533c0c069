package docker

import (
	"cmp"
	"context"
	"slices"
	"strings"

	containertypes "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/client"

	"github.com/pacelinehq/paceline/scaling/driver"
)

// labelVolumes has the IDs of a container's volumes, with commas between them. It is always set.
const labelVolumes = "paceline.volumes"

var (
	_ driver.VolumeDriver = (*Driver)(nil)
	_ driver.Prefetcher   = (*Driver)(nil)
)

// addVolumes gives a container its volumes as bind mounts. The engine fails such a mount if its
// source is absent, and does not delete the source with the container.
func (d *Driver) addVolumes(req client.ContainerCreateOptions, volumes []driver.Volume) {
	var ids []string
	for _, v := range volumes {
		ids = append(ids, v.ID)
		req.HostConfig.Mounts = append(req.HostConfig.Mounts, mount.Mount{Type: mount.TypeBind, Source: v.Dir, Target: v.Path, ReadOnly: v.ReadOnly})
	}
	req.Config.Labels[labelVolumes] = strings.Join(ids, ",")
}

// Prefetch implements [driver.Prefetcher].
func (d *Driver) Prefetch(ctx context.Context, s driver.Spec) error {
	d.starting.RLock()
	defer d.starting.RUnlock()

	if err := cmp.Or(d.checkNesting(s), d.checkNetworks(ctx, s.SecurityGroups)); err != nil {
		return err
	}
	img, err := d.obtainImage(ctx, s)
	if err == nil {
		err = checkAnonymousVolumes(s, img)
	}
	if err != nil {
		return err
	}

	_, err = d.chooseUser(ctx, s, img)
	return err
}

// VolumeUsers implements [driver.VolumeDriver]. It asks the engine, and counts the containers of every owner:
// the records miss one that the engine has started late, and those of this node under an earlier name.
func (d *Driver) VolumeUsers(ctx context.Context, _ string, volumes []driver.Volume) (users []string, _ error) {
	containers, err := d.containersOn(ctx, volumes)
	if err != nil {
		return nil, err
	}

	for _, found := range containers {
		id := found.Labels[labelInstance]
		switch {
		case found.Labels[labelOwner] != d.owner || driver.CheckID(id) != nil:
			users = append(users, "container "+found.ID[:min(len(found.ID), 12)])
		case found.State != containertypes.StateCreated || !d.removeUnstarted(ctx, id):
			users = append(users, id)
		}
	}
	return users, nil
}

// containersOn returns the containers of all groups that mount any of some volumes, and have not exited.
func (d *Driver) containersOn(ctx context.Context, volumes []driver.Volume) ([]containertypes.Summary, error) {
	var list client.ContainerListResult
	err := d.engine.call(ctx, func(ctx context.Context, api *client.Client) (err error) {
		list, err = api.ContainerList(ctx, client.ContainerListOptions{All: true, Filters: client.Filters{}.Add("label", labelVolumes)})
		return err
	})

	return slices.DeleteFunc(list.Items, func(found containertypes.Summary) bool {
		mounted := strings.Split(found.Labels[labelVolumes], ",")
		isUser := slices.ContainsFunc(volumes, func(v driver.Volume) bool { return slices.Contains(mounted, v.ID) })
		return !isUser || found.State == containertypes.StateExited || found.State == containertypes.StateDead
	}), err
}

// removeUnstarted removes what a failed launch has left, which the engine may yet start, and reports whether it is gone.
func (d *Driver) removeUnstarted(ctx context.Context, id string) bool {
	if !d.tryLock(id) {
		return false
	}
	defer d.unlock(id)

	c, err := d.adopt(ctx, id)
	return c == nil && err == nil
}
