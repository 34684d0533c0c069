package config

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/pflag"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/fileowner"
	"github.com/pacelinehq/paceline/internal/sys/ulimit"
	"github.com/pacelinehq/paceline/scaling/deploy/permit"
	"github.com/pacelinehq/paceline/scaling/driver/docker"
)

// Docker is the part of [Config] for containers.
type Docker struct {
	On        bool
	Socket    string
	Images    []string
	Networks  []string
	AllowRoot bool
	// MaxLimits have the form NAME=NUMBER.
	MaxLimits []string
}

func (c *Docker) flags(f *pflag.FlagSet) {
	f.BoolVar(&c.On, "docker", c.On, "run containers with this machine's Docker engine")
	f.StringVar(&c.Socket, "docker-socket", cmp.Or(c.Socket, docker.DefaultSocket), "path to the Docker socket")
	f.StringSliceVar(&c.Images, "docker-allow-image", c.Images, "image that templates may run: a name without a tag, a prefix ending in /, or * for all; repeatable")
	f.StringSliceVar(&c.Networks, "docker-allow-network", c.Networks, "Docker network that templates may list in securityGroups; repeatable")
	f.BoolVar(&c.AllowRoot, "docker-allow-root", c.AllowRoot, "run containers as the image's user, which may be root, instead of --instance-user")
	f.StringSliceVar(&c.MaxLimits, "docker-max-limit", c.MaxLimits,
		"highest ulimit that a container gets, or with the name pids its most processes, as `NAME=NUMBER`; repeatable (nofile=1048576 and pids=16384 unless set)")
}

func (c *Docker) check(bad reportFunc) {
	if !c.On && (len(c.Images)+len(c.Networks) > 0 || c.AllowRoot) {
		bad("docker", "is required when any --docker-allow-* flag is set")
	}
	if c.On && !filepath.IsAbs(c.Socket) {
		bad("docker-socket", "%q must be an absolute path", c.Socket)
	}
	if _, err := ulimit.Parse(c.MaxLimits); err != nil {
		bad("docker-max-limit", "%v", err)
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
			bad("docker-allow-network", "%q is not allowed for instances; create a network with `docker network create`", name)
		}
	}
}

// DockerSocketRemedy is the remedy for a node of which [Config.ExposesDockerSocket] is true.
const DockerSocketRemedy = "run the node as root, with an --instance-user that cannot open it (" + permit.RootDropIn + ")"

// ExposesDockerSocket reports whether processes that run as instances could open the engine's socket, which would make them root.
// With --trust-deployers, an engine counts that the node does not use.
func (c *Config) ExposesDockerSocket() bool {
	if !c.Docker.On && !c.TrustDeployers {
		return false
	}
	uid, gid, _ := c.User() // Normalise checks it
	if c.isOwnUser(uid) {
		return c.Docker.On || c.Docker.canOpenSocket()
	}

	info, err := os.Stat(c.Docker.socketOrDefault())
	if err != nil {
		return false
	}

	owner, group, known := fileowner.Of(info)
	return known && (owner == uid || group == gid || info.Mode()&0o002 != 0)
}
