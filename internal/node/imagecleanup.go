package node

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/scaling/driver/docker"
)

// imageCleanupEvery is the time between two looks for unused images, and bounds each.
const imageCleanupEvery = time.Minute

// removeUnusedImages runs until ctx ends. It returns at once on a node without containers.
func (n *Node) removeUnusedImages(ctx context.Context) {
	for _, each := range n.drivers {
		d, isDocker := each.(*docker.Driver)
		for isDocker && async.Sleep(ctx, imageCleanupEvery) {
			limited, cancel := context.WithTimeout(ctx, imageCleanupEvery)
			if err := d.RemoveUnusedImages(limited, n.cluster.State(), n.cluster.StrongState, time.Now()); err != nil {
				n.log.Debug("cannot remove unused images; the next look tries again", "error", err)
			}
			cancel()
		}
	}
}
