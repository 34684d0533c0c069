package node

import (
	"cmp"
	"context"

	"github.com/pacelinehq/paceline/cmd/node/remote"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/shortage"
	"github.com/pacelinehq/paceline/monitoring/conditions"
)

// newMonitor makes the checks of this node's conditions, and the leader's loop that records those of all nodes.
func (n *Node) newMonitor() error {
	progress := conditions.NewLogProgress(n.cluster)
	checks := []conditions.Check{progress.Check}
	if n.env.ProbeDisk != nil {
		checks = append(checks, conditions.Disk(n.cfg.DataDir, n.diagnostics.instability.timing(n.env.ProbeDisk)))
	} else if n.env.Storage == nil { // or the data is not on this machine's disk
		checks = append(checks, conditions.Disk(n.cfg.DataDir, n.diagnostics.instability.timing(conditions.ProbeDir)))
	}
	checks = append(checks, conditions.Appends("the Raft log", n.cluster.AppendTime), conditions.Withdrawal(n.cluster.DiskFailure), conditions.Shortage(n.shortage))
	if n.store != nil {
		checks = append(checks, conditions.Store(n.storeDir().Path(), n.store.Failure), conditions.Appends("the store", n.store.AppendTime), n.checkMemory)
		checks = append(checks, n.replicaChecks()...)
	}
	if n.store != nil && n.env.OpenStore == nil {
		checks = append(checks, conditions.StoreFull(n.store.DiskIsFull), conditions.StoreSetAside(n.storeDir().SetAsideCopies))
	}
	for _, d := range n.drivers {
		if pinger, ok := d.(conditions.Pinger); ok {
			checks = append(checks, conditions.Driver(pinger))
		}
	}
	if n.proxy != nil {
		unopened := func(ctx context.Context) map[int]string { return n.remote.ports.Unopened(ctx, n.cfg.Name, n.internal) }
		checks = append(checks, conditions.Ports(unopened))
	}
	n.monitor = conditions.NewMonitor(n.cluster.Now, n.log, checks...)

	nodes := remote.NewConditions(n.cluster)
	nodes.Serve(func(leaderIndex uint64) conditions.Report {
		progress.LeaderHas(leaderIndex)
		return conditions.Report{Incarnation: n.row.Incarnation, Conditions: n.conditions()}
	})
	n.cluster.WhileLeader("node conditions", conditions.NewRecorder(n.cluster, nodes, n.log).Run)
	return nil
}

// shortage returns what this node has run out of, or nil. Below the level that knows the condition, it would keep
// the node's other conditions from being recorded.
func (n *Node) shortage() error {
	if n.cluster.State().Level() < fsm.LevelSafeguards {
		return nil
	}
	return cmp.Or(n.agent.Shortage(), shortage.Probe())
}

// conditions returns this node's current conditions, which its own state may not have.
func (n *Node) conditions() []fsm.NodeCondition { return n.monitor.Current() }
