package node

import (
	"fmt"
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
	if cfg.PortMin, cfg.PortMax, err = n.cfg.PortRange(); err != nil {
		return err
	}
	d, err := docker.New(cfg)
	if err != nil {
		return err
	}
	n.drivers = append(n.drivers, d)
	n.remote.images.Serve(d, n.cluster)
	return nil
}
