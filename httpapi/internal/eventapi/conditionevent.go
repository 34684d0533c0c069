package eventapi

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// conditionEvent reports the conditions that a node has gained and lost in one change.
func conditionEvent(old, n *fsm.Node) (client.Event, bool) {
	e := client.Event{Type: "node.condition_ended", Node: n.Name}
	var parts []string
	for _, c := range n.Conditions {
		if !slices.ContainsFunc(old.Conditions, c.Same) {
			e.Type = "node.condition_began"
			parts = append(parts, fmt.Sprintf("has %s: %s", c.Type, c.Message))
		}
	}
	for _, c := range old.Conditions {
		if !slices.ContainsFunc(n.Conditions, c.Same) {
			parts = append(parts, strings.TrimSpace(fmt.Sprintf("no longer has %s %s", c.Type, c.Subject)))
		}
	}

	e.Message = fmt.Sprintf("node %s %s", n.Name, strings.Join(parts, "; "))
	return e, len(parts) > 0
}
