package node

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver/docker"
	"github.com/pacelinehq/paceline/volumes"
	"github.com/pacelinehq/paceline/volumes/volumebackup"
	"github.com/pacelinehq/paceline/volumes/volumemove"
)

// nodeVolumes are the volumes of this node, with their moves and backups. The agent's loop drives them, so they need none of their own.
type nodeVolumes struct {
	*volumes.Manager
	mover *volumemove.Mover
	// files carries the files of volumes to and from backups.
	files *volumebackup.Service

	// dataDir and api name the node in a finding.
	dataDir, api string
	log          *slog.Logger
}

// newVolumes makes this node's part in volumes.
func (n *Node) newVolumes() error {
	cfg := volumes.Config{
		Node: n.cfg.Name, Incarnation: n.row.Incarnation, Cluster: n.view(), Store: volumes.NewStore(n.env.volumesDir(n.cfg.DataDir)),
		Drivers: n.drivers, FreeBytes: freeBytesAt, NeedsHelpers: os.Geteuid() != 0 && docker.CanRunHelpers(), Logger: n.log,
	}
	cfg.Prefetch = func(ctx context.Context, group string, r fsm.Release) error {
		return n.agent.Prefetch(ctx, group, r) // the agent is made later
	}
	cfg.Survey = func(ctx context.Context) []client.NodeVolumes {
		found, _ := n.remote.volumes.Volumes(ctx)
		return found
	}

	manager := volumes.NewManager(cfg)
	n.remote.volumes.Serve(manager.Volumes)
	n.remote.volumes.ServeSync(manager.Sync)
	n.volumes = &nodeVolumes{
		Manager: manager,
		mover:   volumemove.New(volumemove.Config{Node: n.cfg.Name, Cluster: n.cluster, Volumes: manager, Logger: n.log}),
		files:   volumebackup.New(volumebackup.Config{Node: n.cfg.Name, Cluster: n.cluster, Volumes: manager}),
		dataDir: n.cfg.DataDir, api: n.cfg.AdvertisedAPI(), log: n.log,
	}
	n.components.add(component{name: "volumes", on: hooks{release: n.volumes.close}, metrics: []prometheus.Collector{manager}})
	return nil
}

// Reconcile implements [agent.Volumes].
func (v *nodeVolumes) Reconcile() {
	v.Manager.Reconcile()
	v.mover.Reconcile()
}

func (v *nodeVolumes) close(context.Context) {
	v.files.Close()
	v.mover.Close()
	v.Close()
}

// hold follows the finding that the Raft log is an old copy. The volumes may be as old.
func (v *nodeVolumes) hold(last uint64) error {
	finding := fmt.Sprintf("its Raft log ended at entry %d, found at %s on %s", last, time.Now().UTC().Format(time.RFC3339), v.api)
	if err := v.Store().Hold(finding); err != nil {
		return fsm.Errorf(fsm.Unavailable, "data directory", v.dataDir, "is an old copy, and its volumes cannot be marked as held: %v", err).
			WithHint("check that the directory is writable and the disk is not full")
	}

	v.log.Warn("this node's disk was cloned or reverted; any volumes on it are held until they are adopted", "index", last)
	return nil
}
