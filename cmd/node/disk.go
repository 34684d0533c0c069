package node

import (
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// diskRestarts spaces out the restarts on a disk that fails again after each, because every one interrupts the proxy.
var diskRestarts = async.Backoff{First: 30 * time.Second, Max: 10 * time.Minute}

// diskForgiven is the time after which a node's failure does not count as a repetition.
const diskForgiven = time.Hour

// nextDiskRestartDelay returns how long the node that takes this one's place waits after a failure of its disk.
func (n *Node) nextDiskRestartDelay() time.Duration {
	switch {
	case n.cluster.DiskFailure() == nil:
		return n.env.diskRestartDelay
	case n.env.diskRestartDelay == 0 || time.Since(n.created) > diskForgiven:
		return diskRestarts.First
	}
	return diskRestarts.Next(n.env.diskRestartDelay)
}

// diskProblem says that a node's own disk is full or stalled; "" if it is neither. A follower with such
// a disk still hears the leader, so Raft reports no problem.
func diskProblem(own []fsm.NodeCondition) string {
	for _, c := range own {
		if c.Type == fsm.ConditionDiskFull {
			return "the disk is full: " + c.Message
		}
		if c.Type == fsm.ConditionDiskStalled {
			return "the disk has stalled: " + c.Message
		}
	}
	return ""
}
