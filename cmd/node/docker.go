package node

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/pacelinehq/paceline/cmd/node/remote"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/ulimit"
	"github.com/pacelinehq/paceline/scaling/driver/docker"
)

func (n *Node) addDockerDriver() error {
	c, dir := n.cfg.Docker, filepath.Join(n.cfg.DataDir, containersDir)
	if !c.On {
		if docker.HasRunning(dir) {
			return fsm.Errorf(fsm.Conflict, "node", n.cfg.Name, "has running containers, which would be left unmanaged without --docker").
				WithHint("start the node with --docker and drain it first, or remove the containers manually and then delete %s", dir)
		}
		return nil
	}
	cfg := docker.Config{
		Socket: c.Socket, Dir: dir, Node: n.cfg.Name,
		Images: n.cfg.Allows().Images, Networks: c.Networks, TrustsDeployers: n.cfg.TrustDeployers,
		Host: n.cfg.InstanceHost(), HostIsPublic: !n.cfg.PrivateInstances(), Logger: n.log,
	}
	uid, gid, err := n.cfg.User()
	if err != nil {
		return err
	}
	if !c.AllowRoot {
		cfg.User = fmt.Sprintf("%d:%d", uid, gid)
	}
	if !c.AllowRoot && n.cfg.InstanceUser == "" && os.Geteuid() != 0 { // it needs no helper for its own user's files
		cfg.VolumeUser = fmt.Sprintf("%d:%d", os.Geteuid(), os.Getegid())
	}
	if cfg.PortMin, cfg.PortMax, err = n.cfg.PortRange(); err != nil {
		return err
	}
	if cfg.MaxLimits, err = ulimit.Parse(c.MaxLimits); err != nil {
		return err
	}
	n.portStreams = n.newPortStreams()
	if n.hostNames, err = n.newHostNames(dir); err != nil {
		return err
	}
	cfg.HostNames = n.hostNames

	d, err := docker.New(cfg)
	if err != nil {
		return err
	}
	n.containers = d
	n.drivers = append(n.drivers, d)
	n.remote.images.Serve(d, n.cluster)
	n.remote.images.ServeVolumes(inImageOrArtifact(n, d.ImageVolumes))
	n.remote.images.ServeHealthChecks(inImageOrArtifact(n, d.ImageHasHealthCheck))
	return nil
}

// inImageOrArtifact makes a function that looks into an unpacked archive take the digest of an artifact.
func inImageOrArtifact[T any](n *Node, inspect remote.Inspection[T]) remote.Inspection[T] {
	return func(ctx context.Context, image, artifact string) (unknown T, _ error) {
		if artifact == "" {
			return inspect(ctx, image, "")
		}
		if n.artifacts == nil {
			return unknown, fsm.Errorf(fsm.Unavailable, "node", n.cfg.Name, "does not store artifacts")
		}

		dir, err := n.artifacts.Dir(ctx, artifact)
		if err != nil {
			return unknown, err
		}
		return inspect(ctx, image, dir)
	}
}
