package node

import (
	"path/filepath"

	"github.com/shirou/gopsutil/v4/disk"

	"github.com/pacelinehq/paceline/artifact"
	"github.com/pacelinehq/paceline/httpapi"
)

// newArtifacts opens the store of uploaded programs, if the node has a data directory.
func (n *Node) newArtifacts() error {
	if !n.env.isOnMachine() {
		return nil
	}

	n.artifacts = artifact.Open(artifact.Config{
		Node: n.cfg.Name, Cluster: n.cluster, Dir: filepath.Join(n.cfg.DataDir, "artifacts"), Unpacked: filepath.Join(n.cfg.DataDir, unpackedDir),
		Allow: n.cfg.AllowsArtifacts(), Free: freeBytesOf(n.cfg.DataDir), Log: n.log,
	})
	n.cluster.WhileLeader("artifact keeper", n.artifacts.Lead)
	n.components.add(component{
		name: "artifacts", on: hooks{serve: n.loops.start(n.artifacts.Run)},
		api: func(c *httpapi.Config) { c.Artifacts = n.artifacts },
	})
	return nil
}

// unpackedDir has the artifacts that instances run from, in the data directory.
const unpackedDir = "unpacked"

// freeBytesOf returns a function that measures the free space of a directory's file system.
func freeBytesOf(dir string) func() (int64, error) {
	return func() (int64, error) { return freeBytesAt(dir) }
}

func freeBytesAt(dir string) (int64, error) {
	u, err := disk.Usage(dir)
	if err != nil {
		return 0, err
	}
	return int64(u.Free), nil
}
