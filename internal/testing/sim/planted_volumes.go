package sim

import (
	"context"
	"os"
	"path/filepath"

	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/fsm"
)

// plantInVolume drops the last byte of a volume that has just moved. The caller holds the ledger's mutex.
func (m *machine) plantInVolume(launch volumeLaunch) {
	l := m.w.volumes
	if m.w.opt.Bug == BugIncompleteMove && len(l.table) > 0 && launch.generation > l.generation {
		_ = os.Truncate(filepath.Join(launch.mount.Dir, tableFile), int64(len(l.table)-1))
	}
}

// impatientLeader does not wait for the node of a volume: it goes on with an empty volume, or with a retired copy.
type impatientLeader struct {
	node.Cluster
	bug Bug
}

// Propose implements [scaling.Cluster].
func (b *impatientLeader) Propose(ctx context.Context, c fsm.Command) (fsm.Result, error) {
	result, err := b.Cluster.Propose(ctx, c)
	down, isDown := c.(fsm.NodeDown)
	vs, exists := b.State().VolumeSets.Get(volumeGroup)
	if err != nil || !isDown || !exists || vs.Node != down.Node {
		return result, err
	}

	if b.bug == BugRecreatedVolume {
		_, _ = b.Cluster.Propose(ctx, fsm.AbandonVolume{Group: volumeGroup, Volume: volumeName})
		return result, err
	}
	for _, old := range vs.Copies { // all after the first that can be adopted are refused
		_, _ = b.Cluster.Propose(ctx, fsm.AdoptVolume{Group: volumeGroup, Volume: volumeName, Node: old.Node, ID: old.ID, Generation: old.Generation})
	}
	return result, err
}
