package node

import "github.com/pacelinehq/paceline/fsm"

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
