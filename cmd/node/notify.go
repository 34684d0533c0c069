package node

import (
	"context"

	"github.com/pacelinehq/paceline/monitoring/notify"
)

// newNotifications registers the leader's task that sends notifications.
func (n *Node) newNotifications() error {
	metrics, err := notify.NewMetrics(n.reg)
	if err != nil {
		return err
	}

	diagnose := func(ctx context.Context) notify.Diagnosis {
		result := n.Diagnose(ctx)
		return notify.Diagnosis{Problems: result.Problems, Warnings: result.Warnings, Unknown: result.Unknown}
	}
	loop := &notify.Loop{Cluster: n.cluster, Diagnose: diagnose, Sender: notify.NewSender(n.cfg.Name, n.cluster, nil), Metrics: metrics, Log: n.log}
	n.cluster.WhileLeader("notifications", loop.Run)
	return nil
}
