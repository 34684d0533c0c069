package node

import (
	"cmp"
	"context"

	"github.com/pacelinehq/paceline/cmd/node/remote"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/shortage"
	"github.com/pacelinehq/paceline/monitoring/conditions"
)

// newConditions makes the checks of this node's conditions, and the leader's loop that records those of all nodes.
func (n *Node) newConditions() error {
	progress := conditions.NewLogProgress(n.cluster)
	checks := []conditions.Check{progress.Check}
	if n.env.ProbeDisk != nil {
		checks = append(checks, conditions.Disk(n.cfg.DataDir, n.instability.Timing(n.env.ProbeDisk)))
	} else if n.env.isOnMachine() {
		checks = append(checks, conditions.Disk(n.cfg.DataDir, n.instability.Timing(conditions.ProbeDir)))
	}
	exhausted := func() error { return cmp.Or(n.agent.Shortage(), shortage.Probe()) }
	checks = append(checks, conditions.Appends("the Raft log", n.cluster.AppendTime), conditions.Withdrawal(n.cluster.DiskFailure), conditions.Shortage(exhausted))

	run := func(ctx context.Context) { n.monitor.Run(ctx) } // New makes the monitor last, from the checks of all components
	n.components.add(component{name: "conditions", on: hooks{observe: n.loops.start(run)}, checks: checks})

	nodes := remote.NewConditions(n.cluster)
	nodes.Serve(func(leaderIndex uint64) conditions.Report {
		progress.LeaderHas(leaderIndex)
		return conditions.Report{Incarnation: n.row.Incarnation, Conditions: n.conditions(), Blocked: n.cluster.BlockedNodes()}
	})
	n.cluster.WhileLeader("node conditions", conditions.NewRecorder(n.row.Name, n.cluster, nodes, n.log).Run)
	return nil
}

// conditions returns this node's current conditions, which its own state may not have.
func (n *Node) conditions() []fsm.NodeCondition { return n.monitor.Current() }
