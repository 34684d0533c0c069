package node

import (
	"context"
	"log/slog"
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
		level := slog.LevelWarn
		for isDocker && async.Sleep(ctx, imageCleanupEvery) {
			limited, cancel := context.WithTimeout(ctx, imageCleanupEvery)
			if err := d.RemoveUnusedImages(limited, n.cluster.State(), n.cluster.StrongState, time.Now()); err != nil {
				n.log.Log(ctx, level, "cannot remove unused images; the next look tries again", "error", err)
				level = slog.LevelDebug
			}
			cancel()
		}
	}
}
