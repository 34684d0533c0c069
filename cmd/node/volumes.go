package node

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/shirou/gopsutil/v4/disk"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver/docker"
	"github.com/pacelinehq/paceline/volumes"
)

func (n *Node) volumesDir() string {
	return cmp.Or(n.env.VolumeDir, filepath.Join(n.cfg.DataDir, "volumes"))
}

// newVolumes makes the manager of this node's volumes, which the agent drives.
func (n *Node) newVolumes() error {
	cfg := volumes.Config{
		Node: n.cfg.Name, Incarnation: n.row.Incarnation, Cluster: n.view(), Store: volumes.NewStore(n.volumesDir()),
		Drivers: n.drivers, FreeBytes: freeBytesAt, NeedsHelpers: os.Geteuid() != 0 && docker.CanRunHelpers(), Logger: n.log,
	}
	cfg.Prefetch = func(ctx context.Context, group string, r fsm.Release) error {
		return n.agent.Prefetch(ctx, group, r) // the agent is made later
	}
	cfg.Survey = func(ctx context.Context) []client.NodeVolumes {
		found, _ := n.remote.volumes.Volumes(ctx)
		return found
	}

	n.volumes = volumes.NewManager(cfg)
	n.remote.volumes.Serve(n.volumes.Volumes)
	n.remote.volumes.ServeSync(n.volumes.Sync)
	return n.reg.Register(n.volumes)
}

// holdVolumes follows the finding that the Raft log is an old copy. The volumes may be as old.
func (n *Node) holdVolumes(last uint64) error {
	finding := fmt.Sprintf("its Raft log ended at entry %d, found at %s on %s", last, time.Now().UTC().Format(time.RFC3339), n.cfg.AdvertisedAPI())
	if err := n.volumes.Store().Hold(finding); err != nil {
		return fsm.Errorf(fsm.Unavailable, "data directory", n.cfg.DataDir, "is an old copy, and its volumes cannot be marked as held: %v", err).
			WithHint("check that the directory is writable and the disk is not full")
	}

	n.log.Warn("this node's disk was cloned or reverted; any volumes on it are held until they are adopted", "index", last)
	return nil
}

func freeBytesAt(dir string) (int64, error) {
	u, err := disk.Usage(dir)
	if err != nil {
		return 0, err
	}
	return int64(u.Free), nil
}
