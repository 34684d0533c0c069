package node

import (
	"path/filepath"
	"runtime"
	"slices"

	"github.com/pacelinehq/paceline/artifact"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/agent"
	"github.com/pacelinehq/paceline/scaling/deploy/permit"
	"github.com/pacelinehq/paceline/volumes"
)

// newArtifacts opens the store of uploaded programs, if the node has a data directory.
func (n *Node) newArtifacts() error {
	if n.env.Storage != nil {
		return nil
	}
	n.artifacts = artifact.Open(artifact.Config{
		Node: n.cfg.Name, Cluster: n.cluster, Dir: filepath.Join(n.cfg.DataDir, "artifacts"), Unpacked: n.unpackedDir(),
		Allow: n.cfg.AllowsArtifacts(), Free: n.freeBytes, Log: n.log,
	})
	n.cluster.WhileLeader("artifact keeper", n.artifacts.Lead)
	return nil
}

func (n *Node) unpackedDir() string { return filepath.Join(n.cfg.DataDir, "unpacked") }

func (n *Node) freeBytes() (int64, error) { return freeBytesAt(n.cfg.DataDir) }

// agentArtifacts returns the store for the agent, nil for none.
func (n *Node) agentArtifacts() agent.Artifacts {
	if n.artifacts == nil {
		return nil
	}
	return n.artifacts
}

// artifactPlatform is what the node's row says about uploaded programs. Older nodes would drop it.
func (n *Node) artifactPlatform(s *fsm.State) string {
	if !n.cfg.AllowsArtifacts() || s.Level() < fsm.LevelDeployments {
		return ""
	}
	return runtime.GOOS + "/" + runtime.GOARCH
}

// exposer is a driver that knows whether its instances can read a file.
type exposer interface{ Exposes(file string) bool }

// exposedKeys lists the keys of this node that uploaded programs can read, as open doors.
func (n *Node) exposedKeys() (doors []string) {
	c := &n.cfg
	for _, each := range n.drivers {
		d, can := each.(exposer)
		if !can || !c.AllowsArtifacts() || c.ExposesDockerSocket() { // in the last case the node starts no processes
			continue
		}
		if d.Exposes(c.DataDir) {
			return []string{"uploaded programs can read this node's keys, because they run as the node's user and Landlock is not enforced; " +
				"run the node on Linux 5.19 or later with a --data-dir such as /var/lib/paceline, or as root (" + permit.RootDropIn + ")"}
		}
		if confiner, canTell := each.(volumes.Confiner); canTell && c.Docker.On && !confiner.Confines() {
			doors = append(doors, "uploaded programs can read the files of containers that have their user, because Landlock is not enforced; "+
				"run the node on Linux 5.19 or later with a --data-dir such as /var/lib/paceline")
		}
		for flag, file := range c.SecretFiles() {
			if file != "" && d.Exposes(file) {
				doors = append(doors, "uploaded programs can read the --"+flag+", because they run as the node's user; move it into the data directory")
			}
		}
	}
	slices.Sort(doors)
	return doors
}
