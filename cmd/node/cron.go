package node

import "github.com/pacelinehq/paceline/scaling/cron"

// newCron registers the leader's task that starts scheduled runs.
func (n *Node) newCron() error {
	loop := &cron.Loop{Cluster: n.view(), ClockAhead: n.cluster.ClockAhead, Log: n.log}
	n.cluster.WhileLeader("cron", loop.Run)
	return nil
}
