package node

import (
	"cmp"
	"context"
	"path/filepath"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/setaside"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/monitoring/conditions"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

// replicaChecks returns the checks of the node's replicas. They find nothing below the level that knows their
// conditions, which would keep the node's other conditions from being recorded.
func (n *Node) replicaChecks() (checks []conditions.Check) {
	for _, check := range []conditions.Check{conditions.Replicas(n.store.Faults), conditions.ReplicasSetAside(n.setAside.Path(), n.setAside.HasFiles)} {
		checks = append(checks, func(ctx context.Context) []fsm.NodeCondition {
			if n.cluster.State().Level() < fsm.LevelApplications {
				return nil
			}
			return check(ctx)
		})
	}
	return checks
}

// badValues goes into the node's report. A condition would be replicated, and the names of keys could not be erased there.
func (n *Node) badValues() (bad diagnosis.BadValues) {
	if n.store == nil {
		return bad
	}

	for _, f := range n.store.Faults() {
		if f.Kind == store.FaultBadValue || f.Kind == store.FaultLostValue {
			bad.Add(f.Keyspace, f.Keys)
		}
	}
	return bad
}

// openSetAside reads the copies of replicas that may have had writes which the cluster lacks.
func (n *Node) openSetAside() error {
	n.setAside = setaside.Open(cmp.Or(n.env.SetAsideDir, filepath.Join(n.cfg.DataDir, "store.set-aside")))
	return nil
}

// savesCopies reports whether the node has a directory for the replicas that its store sets aside.
func (n *Node) savesCopies() bool {
	if n.env.OpenStore == nil {
		return n.env.Storage == nil
	}
	return n.env.SetAsideDir != ""
}

// judgeCopies finds out which of the node's copies show a loss, until ctx ends.
func (n *Node) judgeCopies(ctx context.Context) {
	judge := setaside.Judge{Node: n.cfg.Name, Dir: n.setAside, Store: n.store, Cluster: n.cluster, Log: n.log}
	judge.Run(ctx)
}
