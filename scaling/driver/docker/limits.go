package docker

import (
	"cmp"
	"context"
	"fmt"

	containertypes "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/pacelinehq/paceline/internal/sys/ulimit"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// defaultProcesses is the limit of a container whose template has none.
const defaultProcesses = 4096

// applyLimits gives a container its ulimits and its limit of processes, within the node's bounds. It lowers a limit instead of
// refusing it, because Compose files ask for far more than they need, and logs that.
func (d *Driver) applyLimits(req client.ContainerCreateOptions, s driver.Spec) {
	bounds, settings := ulimit.Bounds(d.cfg.MaxLimits), settingsOf(s)
	clamp := func(name string, asked int64) int64 {
		granted := bounds.Clamp(name, asked)
		if granted != asked {
			d.cfg.Logger.Warn("lowered a container's limit to the node's --docker-max-limit", "instance", s.ID, "limit", name, "asked", asked, "granted", granted)
			req.Config.Labels[labelLimits] += fmt.Sprintf(", %s lowered to %d", name, granted)
		}
		return granted
	}

	req.HostConfig.PidsLimit = new(clamp(ulimit.Pids, cmp.Or(settings.PidsLimit, bounds.Clamp(ulimit.Pids, defaultProcesses))))
	for _, u := range settings.Ulimits {
		limit := &containertypes.Ulimit{Name: u.Name, Soft: bounds.Clamp(u.Name, u.Soft), Hard: clamp(u.Name, u.Hard)}
		req.HostConfig.Ulimits = append(req.HostConfig.Ulimits, limit)
	}
}

// dropIgnoredDiskLimit removes a container's disk limit if the engine would accept it without enforcing it.
func (d *Driver) dropIgnoredDiskLimit(ctx context.Context, req client.ContainerCreateOptions, id string) {
	if req.HostConfig.StorageOpt != nil && d.describeEngine(ctx).hasContainerdStore {
		d.dropDiskLimit(req, id, "its containerd image store ignores the limit")
	}
}

// dropDiskLimit removes a container's disk limit, and names that in the instance's limits.
func (d *Driver) dropDiskLimit(req client.ContainerCreateOptions, id, reason string) {
	d.cfg.Logger.Warn("the docker engine cannot limit the disk of an instance", "instance", id, "error", reason)
	req.HostConfig.StorageOpt = nil
	req.Config.Labels[labelLimits] += ", except disk"
}
