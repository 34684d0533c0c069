package cli

import (
	"fmt"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
)

// nodeReason says why a node is in its state, and lists its conditions. Those of a node that is down are out of date.
func nodeReason(n *fsm.Node) string {
	if n.State == fsm.NodeStateDown {
		return n.Reason
	}

	var parts []string
	if n.Reason != "" {
		parts = append(parts, n.Reason)
	}
	for _, c := range n.Conditions {
		parts = append(parts, fmt.Sprintf("%s: %s", c.Type, c.Message))
	}
	return strings.Join(parts, "; ")
}
