package conditions

import (
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// blockedMessage is the message of [fsm.ConditionPeerPortBlocked].
const blockedMessage = "most nodes cannot connect to its peer port"

// isBlocked reports whether most nodes cannot call a node, which it cannot find out itself. A node that has not
// responded neither begins that condition nor ends it. Nodes that are down do not count.
func isBlocked(s *fsm.State, n *fsm.Node, reports map[string]Report) bool {
	_, wasBlocked := n.Condition(fsm.ConditionPeerPortBlocked)

	var nodes, witnesses int
	for name, other := range s.Nodes.All() {
		if other.State == fsm.NodeStateDown {
			continue
		}

		nodes++
		report, responded := reports[name]
		if slices.Contains(report.Blocked, n.Name) || (wasBlocked && !responded && name != n.Name) {
			witnesses++
		}
	}
	return 2*witnesses > nodes
}

// withBlocked returns a copy of some conditions, with or without [fsm.ConditionPeerPortBlocked].
func withBlocked(list []fsm.NodeCondition, isBlocked bool) []fsm.NodeCondition {
	list = slices.DeleteFunc(slices.Clone(list), func(c fsm.NodeCondition) bool { return c.Type == fsm.ConditionPeerPortBlocked })
	if isBlocked {
		list = append(list, fault(fsm.ConditionPeerPortBlocked, "", blockedMessage)...)
	}
	return list
}
