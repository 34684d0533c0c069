package node

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver/docker"
)

const (
	callImage = "image" // what a tag stands for
	// resolveTimeout leaves the write of a template the time to be committed.
	resolveTimeout = 4 * time.Second
	// resolveStagger is how long one node has before the next is asked as well.
	resolveStagger = 1500 * time.Millisecond
)

func (n *Node) addDockerDriver() error {
	c, dir := n.cfg.Docker, filepath.Join(n.cfg.DataDir, "containers")
	if !c.On {
		if docker.HasRunning(dir) {
			return fsm.Errorf(fsm.Conflict, "node", n.cfg.Name, "has containers, which would run on unwatched without --docker").
				WithHint("start it with --docker and drain it first; or remove the containers yourself, and then %s", dir)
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
	n.cluster.Handle(callImage, func(ctx context.Context, image []byte) ([]byte, error) {
		resolved, err := d.Resolve(ctx, string(image))
		return []byte(resolved), err
	})
	return nil
}

// ResolveImage implements [httpapi.Images]. It asks the nodes with an engine in the order of their names, until one knows the image.
func (n *Node) ResolveImage(ctx context.Context, image string) (string, error) {
	var nodes []string
	for name, row := range n.cluster.State().Nodes.All() {
		if row.State != fsm.NodeStateDown && slices.Contains(row.Drivers, fsm.DriverDocker) {
			nodes = append(nodes, name)
		}
	}
	if len(nodes) == 0 {
		return "", fsm.Errorf(fsm.Conflict, "image", image, "cannot be looked up: no node has the driver docker").
			WithHint("start a node with --docker and --docker-allow-image, or name the image's digest")
	}
	type answer struct {
		image []byte
		err   error
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	answers := make(chan answer, len(nodes))
	var failure error
	for open := len(nodes); open > 0; {
		if len(nodes) > 0 {
			node := nodes[0]
			nodes = nodes[1:]
			wg.Go(func() {
				resolved, err := n.cluster.Call(ctx, node, callImage, []byte(image))
				answers <- answer{resolved, err}
			})
		}
		select {
		case <-time.After(resolveStagger):
		case a := <-answers:
			if open--; a.err == nil {
				return string(a.image), nil
			}
			if failure == nil || fsm.KindOf(failure) == fsm.Forbidden || fsm.KindOf(a.err) == fsm.NotFound {
				failure = a.err
			}
		}
	}
	if kind := fsm.KindOf(failure); kind == fsm.NotFound || kind == fsm.Forbidden { // which clients would take to be about the template, or their token
		return "", fsm.Errorf(fsm.Invalid, "", "", "%v", failure)
	}
	return "", fsm.Errorf(fsm.Unavailable, "image", image, "cannot be looked up: %v", failure).WithHint("try again, or name the image's digest")
}
