package node

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/pflag"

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

// DockerConfig is the part of [Config] for containers.
type DockerConfig struct {
	On        bool
	Socket    string
	Images    []string
	Networks  []string
	AllowRoot bool
}

func (c *DockerConfig) flags(f *pflag.FlagSet) {
	f.BoolVar(&c.On, "docker", c.On, "run containers in this machine's Docker engine")
	f.StringVar(&c.Socket, "docker-socket", cmp.Or(c.Socket, docker.DefaultSocket), "path of the Docker engine's socket")
	f.StringSliceVar(&c.Images, "docker-allow-image", c.Images, "image that templates may run: a name without a tag, a prefix ending in /, or * for all; repeatable")
	f.StringSliceVar(&c.Networks, "docker-allow-network", c.Networks, "Docker network that templates may name in securityGroups; repeatable")
	f.BoolVar(&c.AllowRoot, "docker-allow-root", c.AllowRoot, "run containers as their image's user, who may be root, instead of --instance-user")
}

func (c *DockerConfig) check(bad func(flag, format string, args ...any)) {
	if !c.On && (len(c.Images)+len(c.Networks) > 0 || c.AllowRoot) {
		bad("docker", "is required by the other flags for Docker")
	}
	if c.On && !filepath.IsAbs(c.Socket) {
		bad("docker-socket", "%q must be an absolute path", c.Socket)
	}
	for _, pattern := range c.Images {
		name := pattern
		if strings.HasSuffix(name, "/") {
			name += "any"
		}
		if ref, err := fsm.ParseImage(name); pattern != "*" && (err != nil || ref.Name != name) {
			bad("docker-allow-image", "%q must be a name without a tag, a prefix ending in /, or *", pattern)
		}
	}
	for _, name := range c.Networks {
		if name == "host" || name == "none" || strings.Contains(name, ":") {
			bad("docker-allow-network", "%q is never given to instances; make a network with `docker network create`", name)
		}
	}
}

// exposesEngine reports whether processes that run as instances could open the engine's socket, which would make them root.
func (c *Config) exposesEngine() bool {
	if !c.Docker.On {
		return false
	}
	uid, gid, _ := parseUser(cmp.Or(c.InstanceUser, nobody)) // normalise checks it
	if own := os.Geteuid(); uid == own || c.InstanceUser == "" && own != 0 {
		return true
	}
	var st syscall.Stat_t
	return syscall.Stat(c.Docker.Socket, &st) == nil && (int(st.Uid) == uid || int(st.Gid) == gid || st.Mode&0o002 != 0)
}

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
		Images: c.Images, Networks: c.Networks, Host: n.instanceHost(), Logger: n.log,
	}
	uid, gid, err := parseUser(cmp.Or(n.cfg.InstanceUser, nobody))
	if err != nil {
		return err
	}
	if !c.AllowRoot {
		cfg.User = fmt.Sprintf("%d:%d", uid, gid)
	}
	if cfg.PortMin, cfg.PortMax, err = n.cfg.portRange(); err != nil {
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
