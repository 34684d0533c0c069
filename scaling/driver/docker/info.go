package docker

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/system"
	"github.com/moby/moby/client"
)

const (
	// engineFactsLast is how long the engine's description is trusted. An engine may be upgraded or reconfigured under a running node.
	engineFactsLast = 5 * time.Minute
	// containerdRoot is where a containerd of its own keeps its data by default. The engine does not report another choice.
	containerdRoot = "/var/lib/containerd"

	selinuxNote = "the docker engine uses SELinux, which denies containers the node's files; set its selinux-enabled to false"
)

// engineFacts are the parts of the engine's configuration that change what a container gets.
type engineFacts struct {
	hasContainerdStore, usesSELinux bool
	// imageDir has the images and the containers' own files.
	imageDir string
	readAt   time.Time
}

// describeEngine returns the engine's facts. If it does not respond, they are the last known ones, or empty.
func (d *Driver) describeEngine(ctx context.Context) engineFacts {
	known := valueOf(d.facts.Load())
	if time.Since(known.readAt) < engineFactsLast {
		return known
	}

	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()

	var result client.SystemInfoResult
	err := d.engine.call(ctx, func(ctx context.Context, api *client.Client) (err error) {
		result, err = api.Info(ctx, client.InfoOptions{})
		return err
	})
	if err != nil {
		return known
	}

	facts := factsOf(result.Info)
	facts.readAt = time.Now()
	if facts.usesSELinux && !known.usesSELinux {
		d.cfg.Logger.Warn("the docker engine uses SELinux, which denies containers their volumes, secrets, files and project names; set its selinux-enabled to false")
	}
	d.facts.Store(&facts)
	return facts
}

func factsOf(info system.Info) engineFacts {
	facts := engineFacts{
		hasContainerdStore: slices.Contains(info.DriverStatus, [2]string{"driver-type", "io.containerd.snapshotter.v1"}),
		usesSELinux:        slices.Contains(info.SecurityOptions, "name=selinux"),
		imageDir:           info.DockerRootDir,
	}

	// A containerd that the engine starts itself has its socket among the engine's, and its data below the engine's directory.
	hasOwnContainerd := info.Containerd != nil && !strings.Contains(info.Containerd.Address, "/docker/containerd/")
	if facts.hasContainerdStore && hasOwnContainerd {
		facts.imageDir = containerdRoot
	}
	return facts
}

// RootDir returns the directory in which the engine keeps images and containers, or "" if it does not say.
func (d *Driver) RootDir(ctx context.Context) string { return d.describeEngine(ctx).imageDir }

// noteSELinux makes SELinux the explanation of a failed start, if the container has files of the node and the engine confines it.
func (d *Driver) noteSELinux(ctx context.Context, req client.ContainerCreateOptions) {
	if len(req.HostConfig.Mounts) > 0 && d.describeEngine(ctx).usesSELinux {
		req.Config.Labels[labelUserNote] = selinuxNote
	}
}

// withSELinuxNote returns the text of a relay's error, and names SELinux if that keeps the relay from the node's socket.
func (d *Driver) withSELinuxNote(ctx context.Context, err error) string {
	if d.describeEngine(ctx).usesSELinux {
		return selinuxNote + "; " + err.Error()
	}
	return err.Error()
}
