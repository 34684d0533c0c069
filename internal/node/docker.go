package node

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver/docker"
)

func (n *Node) addDockerDriver() error {
	c, dir := n.cfg.Docker, filepath.Join(n.cfg.DataDir, "containers")
	if !c.On {
		if docker.HasRunning(dir) {
			return fsm.Errorf(fsm.Conflict, "node", n.cfg.Name, "has running containers, which would be left unmanaged without --docker").
				WithHint("start the node with --docker and drain it first, or remove the containers manually and then delete %s", dir)
		}
		return nil
	}
	cfg := docker.Config{
		Socket: c.Socket, Dir: dir, Node: n.cfg.Name,
		Images: c.Images, Networks: c.Networks, Host: n.cfg.InstanceHost(), Logger: n.log,
	}
	uid, gid, err := n.cfg.User()
	if err != nil {
		return err
	}
	if !c.AllowRoot {
		cfg.User = fmt.Sprintf("%d:%d", uid, gid)
	}
	if !c.AllowRoot && n.cfg.InstanceUser == "" && os.Geteuid() != 0 { // it could not measure, move or delete another user's files
		cfg.VolumeUser = fmt.Sprintf("%d:%d", os.Geteuid(), os.Getegid())
	}
	if cfg.PortMin, cfg.PortMax, err = n.cfg.PortRange(); err != nil {
		return err
	}
	d, err := docker.New(cfg)
	if err != nil {
		return err
	}
	n.drivers = append(n.drivers, d)
	n.remote.images.Serve(d, n.cluster)
	n.remote.images.ServeVolumes(func(ctx context.Context, image, artifact string) ([]string, error) {
		return n.imageVolumes(ctx, d, image, artifact)
	})
	return nil
}

// imageVolumes returns the VOLUME paths of an image, or of the one in an artifact.
func (n *Node) imageVolumes(ctx context.Context, d *docker.Driver, image, artifact string) ([]string, error) {
	if artifact == "" {
		return d.ImageVolumes(ctx, image, "")
	}
	if n.artifacts == nil {
		return nil, fsm.Errorf(fsm.Unavailable, "node", n.cfg.Name, "does not store artifacts")
	}

	dir, err := n.artifacts.Dir(ctx, artifact)
	if err != nil {
		return nil, err
	}
	return d.ImageVolumes(ctx, image, dir)
}
