package node

import (
	"cmp"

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
		checks = append(checks, conditions.Disk(n.cfg.DataDir, n.instability.Timing(n.env.ProbeDisk)))
	} else if n.env.isOnMachine() {
		checks = append(checks, conditions.Disk(n.cfg.DataDir, n.instability.Timing(conditions.ProbeDir)))
	}
	exhausted := func() error { return cmp.Or(n.agent.Shortage(), shortage.Probe()) }
	checks = append(checks, conditions.Appends("the Raft log", n.cluster.AppendTime), conditions.Withdrawal(n.cluster.DiskFailure), conditions.Shortage(exhausted))

	n.monitor = conditions.NewMonitor(n.cluster.Now, n.log, append(checks, n.components.checks()...)...)
	n.components.add(component{name: "conditions", on: hooks{serve: n.loops.start(n.monitor.Run)}})

	nodes := remote.NewConditions(n.cluster)
	nodes.Serve(func(leaderIndex uint64) conditions.Report {
		progress.LeaderHas(leaderIndex)
		return conditions.Report{Incarnation: n.row.Incarnation, Conditions: n.conditions()}
	})
	n.cluster.WhileLeader("node conditions", conditions.NewRecorder(n.cluster, nodes, n.log).Run)
	return nil
}

// conditions returns this node's current conditions, which its own state may not have.
func (n *Node) conditions() []fsm.NodeCondition { return n.monitor.Current() }
