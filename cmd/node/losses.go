package node

import (
	"cmp"
	"path/filepath"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/keyvalue/lostlog"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

// keepsLosses reports whether the node has a directory for entries that the leader lacks.
func (n *Node) keepsLosses() bool { return n.env.Storage == nil || n.env.LostLogDir != "" }

func (n *Node) openLostLogs() (err error) {
	if !n.keepsLosses() {
		n.lostLogs = &lostlog.Dir{}
		return nil
	}
	n.lostLogs, err = lostlog.Open(cmp.Or(n.env.LostLogDir, filepath.Join(n.cfg.DataDir, "log.set-aside")))
	return err
}

func (n *Node) saveLoss(loss cluster.Loss) error {
	if !n.keepsLosses() {
		return nil
	}
	return n.lostLogs.Save(loss, n.wallClock())
}

// LostLogs lists what this node has given up, oldest first; for tests and the simulation.
func (n *Node) LostLogs() []lostlog.Report { return n.lostLogs.List() }

func (n *Node) reportLosses() (list []diagnosis.Loss) {
	for _, r := range n.lostLogs.List() {
		if !r.IsAcknowledged {
			list = append(list, diagnosis.Loss{
				At: r.At, Dir: n.lostLogs.PathOf(r), IsCommitted: r.IsCommitted, IsPartial: r.IsPartial,
				Revocations: diagnosis.FirstNames(r.Revocations), Changes: diagnosis.FirstNames(r.Changes),
			})
		}
	}
	return list
}
