package node

import (
	"cmp"
	"path/filepath"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cluster/lostlog"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

// openLostLogs reads what the node has saved of entries that the leader lacked.
func (n *Node) openLostLogs() error {
	n.lostLogs = &lostlog.Dir{}
	if !n.env.keepsLosses() {
		return nil
	}

	dir, err := lostlog.Open(cmp.Or(n.env.LostLogDir, filepath.Join(n.cfg.DataDir, "log.set-aside")))
	if err != nil {
		return err
	}
	n.lostLogs = dir
	n.components.add(component{name: "lost logs", report: func(r *diagnosis.Report) { r.Losses = unacknowledged(dir) }})
	return nil
}

func (n *Node) saveLoss(loss cluster.Loss) error {
	if !n.env.keepsLosses() {
		return nil
	}
	return n.lostLogs.Save(loss, n.env.wallClock())
}

// LostLogs lists what this node has given up, oldest first; for tests and the simulation.
func (n *Node) LostLogs() []lostlog.Report { return n.lostLogs.List() }

func unacknowledged(dir *lostlog.Dir) (list []diagnosis.Loss) {
	for _, r := range dir.List() {
		if !r.IsAcknowledged {
			list = append(list, diagnosis.Loss{
				At: r.At, Dir: dir.PathOf(r), IsCommitted: r.IsCommitted, IsPartial: r.IsPartial,
				Revocations: diagnosis.FirstNames(r.Revocations), Changes: diagnosis.FirstNames(r.Changes),
			})
		}
	}
	return list
}

// firstLostIndexes implements [store.Config.LostLogs].
func firstLostIndexes(dir *lostlog.Dir) map[string]uint64 {
	from := map[string]uint64{}
	for _, r := range dir.List() {
		from[r.ID] = r.From
	}
	return from
}
