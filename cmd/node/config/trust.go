package config

import (
	"cmp"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/deploy/permit"
	"github.com/pacelinehq/paceline/scaling/driver/docker"
)

// AllowsArtifacts reports whether the node runs uploaded programs.
func (c *Config) AllowsArtifacts() bool { return c.AllowArtifacts || c.TrustDeployers }

// TrustsProcesses reports whether deployers may run any code as a process. They may not on a node that starts none,
// because they could open Docker's socket, or would listen on a public address.
func (c *Config) TrustsProcesses() bool {
	return c.TrustDeployers && !c.ExposesDockerSocket() && c.PrivateInstances()
}

// Allows returns what the node's flags let templates run. --trust-deployers adds no program and no network of the host.
func (c *Config) Allows() *fsm.NodeAllows {
	allows := &fsm.NodeAllows{
		Programs: withLinkTargets(c.Allow), Environment: c.AllowEnv, Images: c.Docker.Images, Networks: c.Docker.Networks, Root: c.Docker.AllowRoot,
	}
	if c.TrustDeployers {
		allows.Environment, allows.Images, allows.Root = []string{permit.All}, []string{permit.All}, true
	}
	return allows
}

// withLinkTargets adds the files to which entries of --allow lead, since a template may name those too.
func withLinkTargets(entries []string) []string {
	all := slices.Clone(entries)
	for _, entry := range entries {
		target, err := filepath.EvalSymlinks(entry)
		if err == nil && !strings.HasSuffix(entry, "/") && !slices.Contains(all, target) {
			all = append(all, target)
		}
	}
	return all
}

func (c *Docker) socketOrDefault() string { return cmp.Or(c.Socket, docker.DefaultSocket) }

// canOpenSocket reports whether this process can open the engine's socket, or will once the engine has started.
func (c *Docker) canOpenSocket() bool {
	conn, err := net.DialTimeout("unix", c.socketOrDefault(), time.Second)
	if err == nil {
		_ = conn.Close()
		return true
	}

	group, err := user.LookupGroup("docker")
	if err != nil {
		return false
	}
	gid, _ := strconv.Atoi(group.Gid)
	groups, _ := os.Getgroups() // without them, the process has none
	return gid == os.Getegid() || slices.Contains(groups, gid)
}
