package node

import (
	"cmp"
	"context"
	"path/filepath"

	"github.com/shirou/gopsutil/v4/disk"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/volume"
)

func (n *Node) volumesDir() string {
	return cmp.Or(n.env.VolumeDir, filepath.Join(n.cfg.DataDir, "volumes"))
}

// newVolumes makes the manager of this node's volumes, which the agent drives.
func (n *Node) newVolumes() error {
	cfg := volume.Config{
		Node: n.cfg.Name, Incarnation: n.row.Incarnation, Cluster: n.view(), Store: volume.NewStore(n.volumesDir()),
		Drivers: n.drivers, FreeBytes: freeBytesAt, Logger: n.log,
	}
	cfg.Prefetch = func(ctx context.Context, group string, r fsm.Release) error {
		return n.agent.Prefetch(ctx, group, r) // the agent is made later
	}
	cfg.Survey = func(ctx context.Context) []client.NodeVolumes {
		found, _ := n.remote.volumes.Volumes(ctx)
		return found
	}

	n.volumes = volume.NewManager(cfg)
	n.remote.volumes.Serve(n.volumes.Volumes)
	return n.reg.Register(n.volumes)
}

func freeBytesAt(dir string) (int64, error) {
	u, err := disk.Usage(dir)
	if err != nil {
		return 0, err
	}
	return int64(u.Free), nil
}
